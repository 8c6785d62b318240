/** Leaderless buckets: CRDTs, quorum reads and writes, anti-entropy. */
export { type ScheduledShard, ScrubSchedule, scrubDelays } from './anti-entropy/scrub-schedule.js';
export type { SharedTombstoneCollector, SiteDots } from './anti-entropy/shared-tombstone-collector.js';
export { lateWriteResult } from './coordinator/coordinated-request.js';
export { encodeObject } from './crdt/crdt-object.js';
export { memberExpiries } from './crdt/member-expiries.js';
export { readViewOf } from './crdt/read-view.js';
export { recordReaderOf } from './crdt/record-reader.js';
export {
  emptyVector,
  joinVectors,
  readVersionVector,
  uncoveredBy,
  type VersionVector,
  writeVersionVector,
} from './crdt/version-vector.js';
export {
  isLeaderless,
  type LeaderlessBucket,
  LeaderlessService,
} from './leaderless.js';
export { divideCacheBetweenStores } from './memory.js';
export { ClusterTime } from './nodes/cluster-time.js';
export { isLeaderlessGroup } from './replicas/journal.js';
export { salvageReplicas } from './replicas/replica-salvage.js';
export type { KeyWithObject, WatchedReplicas, WatchReadResult } from './watching/watched-replicas.js';
