/** The operations that only a chaos run records: those of locks and of watchers. */
import type { LockCall, RecordedOperation, RecordedWatchEvent } from '../../../src/tools/checker/index.js';

/** An operation of the `lock` workload. The key is the lock's name. */
export type LockOperation = RecordedOperation & { readonly call: LockCall };

/** A watcher's event. `client` is the watcher's name. The key is empty for events that concern no key. */
export type ReceivedWatchEvent = RecordedOperation & { readonly call: RecordedWatchEvent };

export const isWatchEvent = (operation: RecordedOperation): operation is ReceivedWatchEvent =>
  operation.call.op === 'hear';
export const isLockOperation = (operation: RecordedOperation): operation is LockOperation =>
  operation.workload === 'lock';
/** `lock` is the only locking operation that is a request to the store. */
export const isLockRequest = ({ call }: LockOperation): boolean => call.op === 'lock';
