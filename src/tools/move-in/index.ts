/** Copies a JetStream bucket into an ordered bucket, follows it, and compares both. */
export type { VersionDifference } from './comparison.js';
export { type MoveInProgress, type MoveInResult, moveIn } from './move-in.js';
