export { decodeConfiguration, encodeConfiguration, isJoint, members } from './configuration.js';
export * from './raft.js';
export * from './types.js';
