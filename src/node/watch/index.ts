export type { SiteDots } from '../leaderless/index.js';
export type { OwnChanges } from './change-requests.js';
export type { EventSink, Pages, WatchAnswer, WatchEvent, WatchQuestion } from './cursor.js';
export { hasSeen } from './leaderless-request.js';
export type { LeaderLocations } from './leaders.js';
export type { Selection } from './prefix-index.js';
export { greatestRevision, hasIdentity, joinedTokens, withoutLineage } from './resume-token.js';
export type { Asker } from './watcher-groups.js';
export { type WatchedMap, Watches, type WatchesParts } from './watches.js';
