/** Forced recovery: surveys the surviving nodes, plans the recovery, and builds the next cluster map. */
export { findUniqueIndexViolations, type UniqueIndexViolation } from './duplicates.js';
export { hasLog, type RecoveryPlan, type ShardPlan } from './plan.js';
export { ForcedRecovery } from './recovery.js';
export { checkLostNodesDown } from './survey.js';
