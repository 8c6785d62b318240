export type { GossipCounters } from './counters.js';
export { FailureDetector, type FailureDetectorDeps } from './failure-detector.js';
export type { GossipMember } from './membership.js';
export { defaultSuspicionMs, type FailureDetectorOptions } from './options.js';
export { type MemberState, memberStates } from './record.js';
export { maxMembers } from './roster.js';
