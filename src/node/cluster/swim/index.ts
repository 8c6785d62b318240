export type { GossipCounters } from './counters.js';
export { FailureDetector, type FailureDetectorParts } from './failure-detector.js';
export type { Member } from './members.js';
export { defaultSuspicionMs, type FailureDetectorOptions } from './options.js';
export { type MemberState, memberStates } from './record.js';
export { maxMembers } from './roster.js';
