export { isSupersededError } from '../multiraft/index.js';
export * from './cluster-node.js';
export * from './founding-map.js';
export { LaneColocator } from './lanes/lane-meeting.js';
export { decodeSavedMap } from './map-follower.js';
export { NameClaim } from './name-claim.js';
export * from './swim/index.js';
