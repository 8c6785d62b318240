export { isCopyGroup } from './copies/journal.js';
export {
  isLeaderless,
  Leaderless,
  type LeaderlessBucket,
  type LeaderlessOptions,
  type LeaderlessParts,
} from './leaderless.js';
export { shareMemory } from './memory.js';
export { ClusterTime } from './nodes/cluster-time.js';
export type { SiteEvents, Sites } from './repair/sites.js';
export { tooLate } from './requests/asked.js';
export { ByteReader, ByteWriter } from './values/bytes.js';
export { beyond, type Context, joined, noContext, readContext, writeContext } from './values/context.js';
export { memberExpiries } from './values/member-expiries.js';
export { encodeObject } from './values/merge-object.js';
export { shown } from './values/shown.js';
export type { Found, FoundKey, WatchedCopies } from './watching/watched-copies.js';
