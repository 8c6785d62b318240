export { BackupReporter } from './backup-reporter.js';
export { askBucket, askBuckets, orderBucket, type ShownBucket, shownBucket } from './buckets.js';
export { askHistory, askMap, askView, isPassing, movesLeft, nodeIn, order, viewIfManaged } from './questions.js';
export {
  createUniqueIndex,
  type EqualValues,
  equalValuesWords,
  findEqual,
  isAllUnique,
  type UniqueIndexOrder,
} from './unique-index.js';
export { type Waiter, waitUntil } from './waiting.js';
