/** The records of a mirror, and the writes to its bucket. Its follower in `kvd` and the commands in `tools` share them. */
export { LocalMirrorTarget, ShardLayoutChangedError } from './cluster-target.js';
export {
  divergedMessage,
  fetchMirrorStatus,
  isMirror,
  type MirroredBucket,
  otherSiteProgressKeyOf,
  resumeTokenKeyOf,
  statusKeyOf,
} from './metadata-keys.js';
export {
  decodeOtherSiteProgress,
  encodeSettledToken,
  type OtherSiteProgress,
  OtherSiteTracker,
} from './other-site-tracker.js';
export { type MirrorProgress, noProgress, type OrderedProgress } from './progress.js';
export { adoptRules, commandTimeoutMs, fetchStoredMirrorRules, RuleAdopter } from './rules.js';
export { catchUpCheckIntervalMs, decodeStatus, encodeStatus, type MirrorStatus } from './status.js';
export {
  hasDiverged,
  type MirroredChange,
  MirrorSupersededError,
  type MirrorTarget,
} from './target.js';
export { describeCycle, describeThirdSite, isLeaderlessSource, kindMismatchMessage, linkTo } from './topology.js';
