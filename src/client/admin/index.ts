export { BackupReporter } from './backup-reporter.js';
export { type BucketSize, measureBucket } from './bucket-size.js';
export { fetchBucket, fetchBuckets, runBucketCommand, type ShownBucket, shownBucket } from './buckets.js';
export {
  fetchMap,
  fetchMapHistory,
  fetchView,
  isPassing,
  movesLeft,
  nodeIn,
  order,
  viewIfManaged,
} from './manager-requests.js';
export { checkSameSettings, createBucketIfMissing } from './missing-buckets.js';
export {
  createUniqueIndex,
  type EqualValues,
  equalValuesWords,
  findEqual,
  isAllUnique,
  type UniqueIndexCommand,
} from './unique-index.js';
export { type Waiter, waitUntil } from './waiting.js';
