export type { SiteEvents } from '../leaderless/index.js';
export type { Asker } from './audiences.js';
export type { OwnChanges } from './change-questions.js';
export { hasSeen } from './leaderless-request.js';
export type { ShardHomes } from './leaders.js';
export type { EventSink, Pages, WatchAnswer, WatchEvent, WatchQuestion } from './standing.js';
export { greatestRevision, hasIdentity, joinedTokens, withoutLineage } from './token.js';
export type { Selection } from './waiting.js';
export { type WatchedMap, Watches, type WatchesParts } from './watches.js';
