export { ClusterTarget, otherKeyOf, statusKeyOf } from './cluster-target.js';
export { checkJoin, noteJoined } from './joined-before.js';
export { MirrorKeeper, type MirrorKeeperParts } from './keeper.js';
export { decodeOtherSite, type OtherSite, OtherSites } from './other-sites.js';
export { endMirror } from './promotion.js';
export { decodeStatus, type MirrorStatus } from './status.js';
