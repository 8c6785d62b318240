export { type AnsweredShare, minAnsweredShare, responseDeadlineMs } from './availability.js';
export { type LeaderlessBucketName, leaderlessBucketNames, mergeKindByBucket } from './buckets.js';
export { type LeaderlessReport, LeaderlessRun, type LeaderlessRunResult } from './run.js';
