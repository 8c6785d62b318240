export { CallDeadline } from './call-deadline.js';
export type { KeyClient, RingraftClient } from './client-interface.js';
export * from './common.js';
export { connectClient } from './connect.js';
export { Inbox } from './inbox.js';
export { onBucket } from './on-bucket.js';
export {
  type CopyStep,
  type OrderedWriteOptions,
  orderedCallsOf,
  orderedWriteOperation,
  placedTrimOperation,
  type ReplayedVersion,
  type Trim,
} from './ordered-calls.js';
export { pagedWritesOf } from './paged-writes.js';
export { snapshotsOf } from './snapshots.js';
export { type StampedCalls, stampedCallsOf } from './stamped-calls.js';
export * from './transactions/fields.js';
export { namedKeys, receiptProbe, ttlMsIn } from './transactions/request.js';
export type { Submit } from './transactions/steps.js';
export * from './transactions/types.js';
export * from './types.js';
export { isUnlookedFor } from './unique/writes.js';
