/** A client that uses only the NATS API, with an application's permissions. */
export type { ResetReason, RevisionGap } from '../../protocol/wire/index.js';
export type { ClusterBinding } from './cluster-binding.js';
export { connectRequests, type RequestsOptions } from './connect.js';
export { findCluster, findClusters } from './discovery.js';
export { ignoresMarkers, leaderlessError, type MarkedResult, type Marking, markingOption } from './keys/marked-call.js';
export { findPublicObstacle, type PublicObstacle } from './public-check.js';
export { clusterCall, type RawRequest, rawCall } from './raw-call.js';
export { responseMarginMs } from './timeouts.js';
export type { ChangeReader, ReadPage } from './watch/change-reader.js';
export type { SiteReader } from './watch/site-reader.js';
export type { ChangePage, WatchedChange, WatchedKeyRange } from './watch/watch-call.js';
export { WatchClient } from './watch/watch-client.js';
export { WatchPosition } from './watch/watch-position.js';
