/** Watches: delivers changes to waiting clients. */
export type { SiteDots } from '../leaderless/index.js';
export { tokenCoversDots } from './leaderless/leaderless-token.js';
export { isLostRevision } from './ordered/lost-revisions.js';
export { type OrderedReads, retainedVersionsQuery } from './ordered/ordered-reads.js';
export { isOrdered, type OrderedBucket } from './ordered/version-requests.js';
export type { KeySelection } from './prefix-index.js';
export type { EventSink, PageFormat, WatchResponseEvent, WatchResult } from './response-format.js';
export { combineTokens, hasIdentity, highestTokenRevision, rewindToken } from './resume-token.js';
export type { RetainedRemovals } from './retained-removals.js';
export type { ResponseSink, WatchQuery } from './watch-source.js';
export { Watches, type WatchesDeps } from './watches.js';
