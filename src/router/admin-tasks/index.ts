/** The tasks of administration, each made of `Admin` requests: read a view, run a command, wait for its effect. */
export type {
  BucketKind,
  ClusterMapAnswer,
  DuplicateIndexValues,
  MapBucket,
  NodeStatus,
  RequestedBucketSettings,
} from '../../protocol/wire/index.js';
export { bucketKindOf, bucketKinds } from '../../protocol/wire/index.js';
export { BackupReporter } from './backup-reporter.js';
export { type BucketSize, measureBucket, measureCurrentValues } from './bucket-size.js';
export {
  fetchBucket,
  fetchBuckets,
  hasBucket,
  runBucketCommand,
  type ShownBucket,
  toBucketDescription,
} from './buckets.js';
export { abridgeDuplicates, describeDuplicates, findDuplicateValues, isAllUnique } from './duplicate-values.js';
export { fetchLeases } from './leases.js';
export {
  fetchMap,
  fetchMapHistory,
  fetchView,
  findNode,
  remainingMoveCount,
  runAdminCommand,
  tryFetchView,
} from './manager-requests.js';
export { checkSameSettings, createBucketIfMissing } from './missing-buckets.js';
export { bucketNameById, fetchTraffic } from './node-traffic.js';
export { type PollContext, waitUntil } from './polling.js';
export { parseSetting } from './setting-text.js';
export { mainStepsOf, probeKeyPrefix, slowestOf } from './slow-operations.js';
export { fetchIndexReadiness, type IndexClient, UniqueCheck } from './unique-check.js';
export { createUniqueIndex, enforceUniqueIndex, notUniqueIndexError, type UniqueIndexCommand } from './unique-index.js';
