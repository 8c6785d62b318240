/**
 * Writes that were applied while a transaction had their key: they did nothing, and are proposed again once it is free.
 *
 * Invariant: one that is refused has not happened and will not.
 */
import type { Clock } from '../../../base/index.js';
import {
  type CommandBatch,
  decodeStep,
  keysOfStep,
  OperationKind,
  type SessionReference,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { LockedWrite, PendingOperation } from '../groups/pending.js';

/** Then its caller asks again: who holds the key for so long waits for a shard that nobody reaches. */
const maxWaitMs = 1000;

const nobody: SessionReference = { clientId: '', ackedBelow: 0 };

/** `batch`: of the entry, in which the write is command number `at`. */
export function lockedWrite(pending: PendingOperation, batch: CommandBatch, at: number, clock: Clock): LockedWrite {
  const { operation } = pending;
  const session = batch.sessions[(batch.commands[at]?.session ?? 0) - 1] ?? nobody;
  const keys = operation.kind === OperationKind.Transaction ? keysOfStep(decodeStep(operation.value)) : [operation];
  return { pending, session, keys, givenUpMs: clock.nowMs() + maxWaitMs };
}

function take(group: Group, isTaken: (write: LockedWrite) => boolean): readonly LockedWrite[] {
  const taken = group.lockedWrites.filter(isTaken);
  if (taken.length > 0) group.lockedWrites = group.lockedWrites.filter((write) => !isTaken(write));
  return taken;
}

/** Takes those out of the group's line whose keys no transaction has. */
export function takeFree(group: Group, store: Pick<StateMachine, 'transactionsIn'>): readonly LockedWrite[] {
  const table = store.transactionsIn(group.shardId);
  return take(group, ({ keys }) => keys.every((name) => table.lockOf(name) === undefined));
}

/** Takes those out that have waited for too long. */
export const takeGivenUp = (group: Group, nowMs: number): readonly LockedWrite[] =>
  take(group, ({ givenUpMs }) => givenUpMs <= nowMs);
