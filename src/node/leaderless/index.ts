export { type ScheduledShard, ScrubSchedule, scrubDelays } from './anti-entropy/scrub-schedule.js';
export type { SiteDots, Sites } from './anti-entropy/sites.js';
export { tooLate } from './coordinator/coordinated-request.js';
export { ByteReader, ByteWriter } from './crdt/bytes.js';
export { encodeObject } from './crdt/crdt-object.js';
export { memberExpiries } from './crdt/member-expiries.js';
export { shown } from './crdt/read-view.js';
export { beyond, joined, noContext, readContext, type VersionVector, writeContext } from './crdt/version-vector.js';
export {
  isLeaderless,
  Leaderless,
  type LeaderlessBucket,
  type LeaderlessOptions,
  type LeaderlessParts,
} from './leaderless.js';
export { shareMemory } from './memory.js';
export { ClusterTime } from './nodes/cluster-time.js';
export { isLeaderlessGroup } from './replicas/journal.js';
export { salvageReplicas } from './replicas/replica-salvage.js';
export type { Found, FoundKey, WatchedReplicas } from './watching/watched-replicas.js';
