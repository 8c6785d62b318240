export { inTimeMs, leastShare, type Share } from './availability.js';
export { type MergingName, mergeKindOf, mergingNames } from './buckets.js';
export { type MergingReport, type MergingResult, MergingRun } from './run.js';
