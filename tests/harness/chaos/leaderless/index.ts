export { minAnsweredShare, responseDeadlineMs } from './availability.js';
export { type LeaderlessBucketName, leaderlessBucketNames, mergeKindByBucket } from './buckets.js';
export { LeaderlessRun, type LeaderlessRunResult } from './run.js';
