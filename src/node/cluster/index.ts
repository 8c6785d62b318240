/** The cluster map, its manager, and failure detection. */
export { isSupersededError } from '../multiraft/index.js';
export * from './bootstrap/founding-map.js';
export { type NodeOrigin, resolveStartupMap } from './bootstrap/startup-map.js';
export * from './cluster-node.js';
export { LanePlacer } from './lanes/lane-placer.js';
export { decodeSavedMap } from './map/map-subscriber.js';
export { NameClaim } from './node-names/name-claim.js';
export { SubjectGate, type SubjectGateDeps } from './strays/subject-gate.js';
export * from './swim/index.js';
