export { findUniqueIndexViolations, type UniqueIndexViolation } from './duplicates.js';
export { hasLog, type RecoveryPlan, type ShardPlan } from './plan.js';
export { ForcedRecovery } from './recovery.js';
