export { ClusterTarget } from './cluster-target.js';
export { createMirror, type MirrorCommandDeps, type MirrorRequest } from './creation.js';
export { fetchMirrorStatus, isMirror, type MirroredBucket, otherSiteKeyOf } from './metadata-keys.js';
export { MirrorSupervisor, type MirrorSupervisorDeps } from './mirror-supervisor.js';
export { decodeOtherSite, type OtherSiteProgress, OtherSiteTracker } from './other-site-tracker.js';
export { fetchMirrors, lagMs, type MirrorOverview, mirrorStateOf, otherSiteLagMs } from './overview.js';
export { caughtUpMessage, endMirror, type PromotionResult, promoteMirror } from './promotion.js';
export { checkResync, resyncMirror } from './resync.js';
export { decodeStatus, type MirrorStatus } from './status.js';
