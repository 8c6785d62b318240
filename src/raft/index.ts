export { decodeConfiguration, encodeConfiguration, isJoint, membersOf } from './configuration.js';
export * from './raft.js';
export * from './types.js';
