export { type Duplicates, findDuplicates } from './duplicates.js';
export { hasLog, type RecoveryPlan, type ShardPlan } from './plan.js';
export { Recovery, type RecoveryOptions } from './recovery.js';
