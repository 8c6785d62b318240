export * from './arcs.js';
export { groupsOf, hostOf, isBeyondZones, type PlacementNode, regionsOf } from './domains.js';
export * from './free-space.js';
export * from './hash.js';
export * from './leaders.js';
export * from './placement.js';
export * from './plan.js';
export { fairShares } from './shares.js';
export { Spread } from './spread.js';
