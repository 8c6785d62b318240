/** The consensus core of one replica: a pure state machine, no I/O. */
export { decodeConfiguration, encodeConfiguration, isJoint, membersOf } from './configuration.js';
export * from './raft.js';
export * from './types.js';
