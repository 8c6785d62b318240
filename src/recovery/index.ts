export { type Duplicates, findDuplicates } from './duplicates.js';
export type { RecoveryPlan, ShardPlan } from './plan.js';
export { Recovery, type RecoveryOptions } from './recovery.js';
