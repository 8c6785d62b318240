/**
 * A key store (value cache, write pipeline, scans, expiry), and two stores built on it: the replicated state machine
 * with its commands, sessions and snapshots, and that of leaderless buckets.
 */
export { type ChangedKey, type ChangeHead, ChangeRing, type ChangeRingEntry } from './changes/change-ring.js';
export type { Removal } from './changes/removals.js';
export type { AppliedEntry } from './commands/apply.js';
export {
  type DirectShard,
  ReplicaRecords,
  replicaEventsKey,
  replicaStateKey,
} from './commands/direct-shard.js';
export { parseInteger } from './commands/effects/increment.js';
export { splitRecordOf } from './commands/effects/split.js';
export { maxOldValueBytesPerEntry } from './commands/old-value-budget.js';
export { prepareEntry } from './commands/prepared-entry.js';
export type { ShardDigest, ShardDigestState } from './digests/digests.js';
export { MerkleTree } from './digests/merkle-tree.js';
export { EvictionOrder, type SizedKey } from './eviction/eviction-order.js';
export type { FieldIndex } from './indexes/field-keys.js';
export { validateListLengths } from './indexes/list-limit.js';
export { damagedLeaderlessRanges, leaderlessNamespace } from './leaderless-namespace.js';
export { LeaderlessStore } from './leaderless-store.js';
export type { ShardLease } from './leases/lease-records.js';
export type { LeaseTable } from './leases/lease-table.js';
export { desiredIndexesOf } from './maintenance/index-reconciler.js';
export { type FirstStartStage, firstLogMarkOf, logMarksPerIncarnation, NodeMetadata } from './node-metadata.js';
export type { VersionReadQuery } from './ordered/version-reader.js';
export { bytesOfVersion, VersionTail } from './ordered/version-tail.js';
export { minLargeValueBytes } from './records/index-entries.js';
export { isUnreadable } from './records/isolated-reads.js';
export type { Arc, ExpiredKey } from './records/keys.js';
export { visibleUntilIn } from './records/visibility.js';
export { lockedOutcome, type Outcome, reusedIdOutcome } from './sessions/outcome.js';
export type { BucketTally } from './shards/bucket-tally.js';
export type { ShardPosition } from './shards/shard-state.js';
export type { AttemptDecision } from './shards/transaction-table.js';
export * from './snapshots/salvage.js';
export * from './snapshots/snapshot-files.js';
export { SnapshotParser } from './snapshots/snapshot-parser.js';
export type { SnapshotPreload } from './snapshots/snapshot-preload.js';
export type { ReceivedSnapshot } from './snapshots/state-replacer.js';
export type { SplitListener } from './splits/splitter.js';
export { type ShardIndexQuery, StateMachine, type StateMachineOptions } from './state-machine.js';
export { isWriteInTransaction } from './transactions/plans.js';
export { valueRules } from './value-rules.js';
export { defaultPageLimits, PageBudget, type PageWorkLimits } from './values/page-budget.js';
export type { ScanPageResult } from './values/page-builder.js';
export { pairOverheadBytes } from './values/page-builder.js';
export type { ScanQuery } from './values/scan.js';
export type { ShardRangeQuery } from './values/shard-range.js';
export type { PointReadKey, PointReadResult } from './values/value-reader.js';
export type { VersionSelection } from './values/version-reads.js';
export type { BucketView } from './views/bucket-view.js';
