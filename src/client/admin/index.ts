export type { RequestedBucketSettings } from '../../protocol/wire/index.js';
export { BackupReporter } from './backup-reporter.js';
export { type BucketSize, measureBucket, measureCurrentValues } from './bucket-size.js';
export { fetchBucket, fetchBuckets, runBucketCommand, type ShownBucket, shownBucket } from './buckets.js';
export { fetchLeases } from './leases.js';
export {
  fetchMap,
  fetchMapHistory,
  fetchView,
  movesLeft,
  nodeIn,
  order,
  viewIfManaged,
} from './manager-requests.js';
export { checkSameSettings, createBucketIfMissing } from './missing-buckets.js';
export { askTraffic, bucketNameIn } from './node-traffic.js';
export { parseSetting } from './setting-text.js';
export { mainStepsOf, slowestOf } from './slow-operations.js';
export {
  createUniqueIndex,
  type EqualValues,
  equalValuesWords,
  findEqual,
  type IndexClient,
  isAllUnique,
  type UniqueIndexCommand,
} from './unique-index.js';
export { type Waiter, waitUntil } from './waiting.js';
