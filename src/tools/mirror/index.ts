/** An operator's commands on mirrors, and their overview, for kvctl and the console. */
export { createMirror, type MirrorCommandDeps } from './creation.js';
export { fetchMirrors, lagMs, type MirrorOverview, mirrorStateOf, otherSiteLagMs } from './overview.js';
export { caughtUpMessage, markAllShardsEnded, type PromotionResult, promoteMirror } from './promotion.js';
export { refuseLeaderlessResync, resyncMirror } from './resync.js';
