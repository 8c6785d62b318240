/** Placement of keys, shards and replicas, and rebalancing plans. */
export * from './arcs.js';
export { groupBy, hostOf, type PlacementNode, regionsOf, usesHostsOrRegions } from './domains.js';
export * from './free-space.js';
export * from './hash.js';
export * from './leaders.js';
export * from './placement.js';
export * from './plan.js';
export { fairShares } from './shares.js';
export { DomainSpread } from './spread.js';
