export type { VersionDifference } from './comparison.js';
export { type MoveInProgress, type MoveInResult, moveIn } from './move-in.js';
