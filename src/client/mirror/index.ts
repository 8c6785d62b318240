/** Buckets that replicate a bucket of another cluster. */
export { LocalMirrorTarget } from './cluster-target.js';
export { createMirror, type MirrorCommandDeps } from './creation.js';
export { isMirror, type MirroredBucket } from './metadata-keys.js';
export { MirrorSupervisor, type MirrorSupervisorDeps } from './mirror-supervisor.js';
export { OtherSiteTracker } from './other-site-tracker.js';
export { fetchMirrors, lagMs, type MirrorOverview, mirrorStateOf, otherSiteLagMs } from './overview.js';
export { caughtUpMessage, markAllShardsEnded, type PromotionResult, promoteMirror } from './promotion.js';
export { refuseLeaderlessResync, resyncMirror } from './resync.js';
export { decodeStatus, type MirrorStatus } from './status.js';
