export type { ResetReason } from '../../protocol/wire/index.js';
export type { ChangeReader, ReadPage } from './change-reader.js';
export { connectRequests } from './connect.js';
export { findCluster, findClusters } from './discovery.js';
export type { SitePage, SiteReader } from './site-reader.js';
export type { RequestsOptions } from './types.js';
export type { ChangePage, Watched, WatchedChange } from './watch-call.js';
export { WatchPosition } from './watch-position.js';
export { Watcher } from './watcher.js';
