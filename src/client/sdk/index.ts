/** The public TypeScript client, over the direct client or the NATS API. */
export type { ResetReason, RevisionGap } from '../api/index.js';
export type {
  BucketInfo,
  BucketSettings,
  CreateBucketOptions,
  IndexInfo,
  IndexOptions,
  StoreAdministration,
} from './administration.js';
export type { Bucket } from './bucket.js';
export { bytes, type Codec, json, text } from './codecs.js';
export { connect, type StoreOptions } from './connect.js';
export type { EnsureBucketOptions } from './ensure-bucket.js';
export type { Changed, Entry, History, ListedEntry, Members, Version } from './entries.js';
export { PartlyFailedError } from './multi-key-writes.js';
export type {
  CallOptions,
  ChangeOptions,
  CreateOptions,
  DeleteOptions,
  Duration,
  EntryListOptions,
  FoundListOptions,
  FoundRangeOptions,
  GetOptions,
  Lease,
  LeaseOptions,
  ListOptions,
  LockOptions,
  MergeOptions,
  ModifyOptions,
  PutOptions,
  RangeOptions,
  RemoveOptions,
  UpdateOptions,
  VersionOptions,
  WatchOptions,
} from './options.js';
export type { CopiedEntry, Replica, ReplicaOptions } from './replica.js';
export type { Store } from './store.js';
export type { TransactedBucket, Transacting } from './transacting.js';
export type {
  Coding,
  Transaction,
  TransactionDone,
  TransactionEntry,
} from './transaction.js';
export type {
  Requirement,
  TransactionCallOptions,
  TransactionConditions,
  TransactionWriteOptions,
} from './transaction-options.js';
export type { GoneEvent, PutEvent, ResetEvent, Watch, WatchEvent } from './watch.js';
