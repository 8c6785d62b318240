/** What both of a program's clients share: the client class, its scheduler, and the lifetime of a store. */

export { Client, type KeyClient } from './client.js';
export { type ClientSession, ClientSessions } from './client-sessions.js';
export {
  addErrorContext,
  type ErrorContext,
  markAnswered,
  reportInBackground,
  withErrorContext,
  withRefusal,
} from './error-context.js';
export { FailFast, startIfConnected } from './fail-fast.js';
export {
  type LifetimeOptions,
  leaseOptionsOf,
  lifetimeOptions,
  lifetimeOptionsInTransaction,
  withKeptLifetime,
  withLifetimeInquiry,
} from './kept-lifetime.js';
export { type ClusterIdentity, type Origin, originKey, originOf, refuseOtherCluster } from './origin.js';
export { createOrderedScheduler } from './scheduler/create.js';
export { LinkWindowEstimator, minWindowBytes } from './scheduler/link-estimate.js';
export { hashTagLabelOf } from './scheduler/mixed-batches.js';
export type { StoreEventMap, StoreState } from './store-events.js';
export { StoreLifetime } from './store-lifetime.js';
