export type { Difference } from './comparison.js';
export { type MoveInResult, type MoveProgress, moveIn } from './move-in.js';
