export { FailureDetector } from './failure-detector.js';
export type { GossipMember } from './membership.js';
export type { FailureDetectorOptions } from './options.js';
export type { MemberState } from './record.js';
export { maxMembers } from './roster.js';
