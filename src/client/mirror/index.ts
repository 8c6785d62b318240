export { ClusterTarget } from './cluster-target.js';
export { createMirror, type MirrorCommandParts, type MirrorRequest } from './creation.js';
export { MirrorKeeper, type MirrorKeeperParts } from './keeper.js';
export { fetchMirrorStatus, isMirror, type MirroredBucket, otherKeyOf } from './metadata-keys.js';
export { decodeOtherSite, type OtherSite, OtherSites } from './other-sites.js';
export { askMirrors, behindMs, otherBehindMs, type ShownMirror, stateOf } from './overview.js';
export { endMirror, type Promoted, promoteMirror, wholeWords } from './promotion.js';
export { checkResync, resyncMirror } from './resync.js';
export { decodeStatus, type MirrorStatus } from './status.js';
