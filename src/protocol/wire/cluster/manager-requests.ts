/**
 * The queries and admin commands on `managerSubject`, each declared once. The request types, their validation and the
 * keys of the handlers in `ManagerServer` are derived from the table. management.ts has the responses.
 *
 * The checks concern only the shape of a request. The handlers check whether the named nodes, shards and settings exist.
 * Every command is idempotent: if it was already done, it succeeds again. Bucket commands need an `orderId` for that.
 */
import type { NodeId } from '../../../base/index.js';
import {
  type BucketSetting,
  type BucketSettingName,
  bucketSettingList,
  hasSettingType,
  type RequestedBucketSettings,
} from '../buckets/bucket-settings.js';
import { maxLifetimeBuckets } from '../buckets/buckets.js';
import type { Mirroring } from '../mirrors/mirrors.js';
import {
  atMost,
  type CheckedFields,
  type CheckedValue,
  type FieldCheck,
  type FieldChecks,
  isNonNegativeInteger,
  isNumber,
  isObject,
  isOneOf,
  isPositiveInteger,
  isShardId,
  isShardNumber,
  isText,
  listOf,
  objectWith,
  optional,
  optionalFlag,
  orAbsent,
  parseRequest,
  type RequestEntry,
  type RequestsOf,
  required,
  type ValueCheck,
} from '../request-checks.js';
import type { ClusterSettings } from './cluster-map.js';

type ManagerEntry = RequestEntry & {
  /** The operation changes nothing, so a client never reports that it may have happened. */
  readonly isQuery?: true;
  /** `orderId` is an idempotency key. If the map's history has that id, the manager repeats its first response. */
  readonly acceptsOrderId?: true;
};

const isShardReport = objectWith({
  shardId: isShardId,
  /** The epoch of the shard's map entry that the report refers to. */
  epoch: isNonNegativeInteger,
  term: isNonNegativeInteger,
  phase: isOneOf(['waiting', 'copying', 'swapping', 'settled']),
  /** Nodes that should have a voting replica and have none. */
  missing: listOf(isText as ValueCheck<NodeId>),
  /** The match index of the new replica; 0 while there is none. */
  matchIndex: isNonNegativeInteger,
  lastIndex: isNonNegativeInteger,
});
/**
 * The report that a shard's leader sends to the manager every second while the shard's membership differs from the map.
 */
export type ShardReport = CheckedValue<typeof isShardReport>;

const isShardWork = objectWith({
  shardId: isShardId,
  reads: isNonNegativeInteger,
  writes: isNonNegativeInteger,
  /** The most requested ring position, which belongs to one key or to all keys with one hash tag. */
  hottestPosition: isNonNegativeInteger,
  hottestOperations: isNonNegativeInteger,
});
/** Counts of the operations that only the shard's leader could serve, estimated from a sample. */
export type ShardWork = CheckedValue<typeof isShardWork>;

const isShardSize = objectWith({
  shardId: isShardId,
  arcStart: isNonNegativeInteger,
  arcEnd: isNonNegativeInteger,
  bytes: isNonNegativeInteger,
});
/** The size of a shard's arc in the storage engine's files. */
export type ShardSize = CheckedValue<typeof isShardSize>;

const isNodeMachine = objectWith({ hostname: isText, cores: isPositiveInteger });
/** Where a node runs, and how many cores it may use there. */
export type NodeMachine = CheckedValue<typeof isNodeMachine>;

const loadReportFields = {
  periodMs: required('milliseconds above 0', isPositiveInteger),
  /** All operations that the node served, including those as a follower and in leaderless buckets. */
  operations: required('a whole number', isNonNegativeInteger),
  /** The CPU time of all threads of the process. */
  processorMs: required('milliseconds', isNonNegativeInteger),
  /** The time in which the event loop was not idle. */
  eventLoopMs: optional('milliseconds', isNonNegativeInteger),
  /** The mean delay of the node's timers. */
  lagMs: optional('milliseconds', isNonNegativeInteger),
  machine: optional('an object with hostname and cores', isNodeMachine),
  shards: required('a list of shard loads', listOf(isShardWork)),
  /** The sizes of some of the shards that the node leads. Later reports cover the rest. */
  sizes: required('a list of shard sizes', listOf(isShardSize)),
};
/**
 * A node's work in the last `periodMs`. Reports are additive, so one that is too large for a message is sent as
 * several.
 */
export type LoadReport = CheckedFields<typeof loadReportFields>;

/** `archive`: a point in time of `kvctl backup archive`. */
const backupKinds = ['backup', 'archive'] as const;
export const maxBackupLocationLength = 500;

const finishedBackupFields = {
  kind: required(`one of ${backupKinds.join(', ')}`, isOneOf(backupKinds)),
  /** A URL, or a directory on the machine that took the backup. */
  location: required(
    `a string of at most ${maxBackupLocationLength} characters`,
    (value): value is string => isText(value) && value.length <= maxBackupLocationLength,
  ),
  /**
   * The age of the state that the backup restores. Unlike a timestamp, an age does not depend on the sender's clock
   * being right.
   */
  ageMs: required('milliseconds', isNonNegativeInteger),
};
export type FinishedBackup = CheckedFields<typeof finishedBackupFields>;

const isJoiningNode = objectWith({
  id: isText,
  zone: isText,
  weight: isNumber,
  host: orAbsent(isText),
  region: orAbsent(isText),
  /** The highest feature level that the node supports. */
  level: isPositiveInteger,
});

const isMirrorSource: ValueCheck<Mirroring> = objectWith({ from: isText, bucket: isText });

const node = required('the name of a node', isText);
const shard = required('the number of a shard', isShardNumber);
const text = optional('a text', isText);
const bucketName = required('the name of a bucket', isText);
const indexName = required('the name of an index', isText);
const oneOf = <const Word extends string>(words: readonly Word[]) =>
  optional(`one of ${words.join(', ')}`, isOneOf(words));

function fieldCheckOf(setting: BucketSetting): FieldCheck {
  const { words, expected = 'true or false', max } = setting;
  if (words !== undefined) return oneOf(words);
  const isValid = (value: unknown): value is unknown =>
    hasSettingType(setting, value) && (max === undefined || Number(value) <= max);
  return optional(expected, isValid);
}
const bucketSettings = Object.fromEntries(
  bucketSettingList.map((setting) => [setting.name, fieldCheckOf(setting)]),
) as { readonly [Name in BucketSettingName]: FieldCheck<RequestedBucketSettings[Name]> };

const maxCommandIdLength = 64;
const orderId = optional(
  `a string of 1 to ${maxCommandIdLength} characters`,
  (value): value is string => isText(value) && value.length > 0 && value.length <= maxCommandIdLength,
);

/** A command that changes one bucket. Its type lacks `orderId`, because the client adds that field itself. */
const bucketCommand = <Fields extends FieldChecks>(fields: Fields): { acceptsOrderId: true; fields: Fields } => ({
  acceptsOrderId: true,
  fields: { ...fields, orderId },
});

const managerOperations = {
  report: { isNodeOnly: true, fields: { node, shards: required('a list of reports', listOf(isShardReport)) } },
  view: { isQuery: true, fields: {} },
  /** Ends the period after a forced recovery in which no lock is granted. */
  releaseLocks: { fields: {} },
  load: { isNodeOnly: true, fields: { node, ...loadReportFields } },
  map: { isQuery: true, fields: {} },
  /** Returns map changes, newest first. With `before`, only those of lower epochs. */
  history: {
    isQuery: true,
    fields: {
      limit: required('a whole number above 0', isPositiveInteger),
      before: optional('an epoch', isNonNegativeInteger),
    },
  },
  /** Adds a node to the map. A node that is already in the map gets the map as its response. */
  join: { fields: { node: required('an object with id, zone and weight', isJoiningNode) } },
  /** Fails with BAD_REQUEST if too few nodes would remain for the replicas. */
  drain: { fields: { node } },
  /** Returns a drained or draining node to `up`. */
  recommission: { fields: { node } },
  /**
   * Permanently removes an empty node from the map. A node that holds data is drained first, and a later request
   * removes it (BUSY until then). `force`: the node will not return, so the manager does not wait for `downAfterMs`.
   */
  decommission: { fields: { node, force: optionalFlag } },
  /** An empty `host` or `region` clears that attribute. */
  setNode: { fields: { node, zone: text, weight: optional('a number', isNumber), host: text, region: text } },
  move: { fields: { shard, from: node, to: node } },
  cancelMove: { fields: { shard } },
  /**
   * Splits a shard; `at` is the first position of the new half. A repeat with the same `at` splits only once.
   */
  split: { fields: { shard, at: required('a position on the ring', isNonNegativeInteger) } },
  settings: {
    fields: { set: required('an object of settings', (value): value is Partial<ClusterSettings> => isObject(value)) },
  },
  /** Fails with CONFLICT if the name is taken. Omitted settings get their defaults. */
  createBucket: bucketCommand({
    name: bucketName,
    ...bucketSettings,
    /** An ordered bucket that is to replace another gets that one's ring tag. */
    ringTag: optional('the ring tag of a bucket', atMost(maxLifetimeBuckets, isNonNegativeInteger)),
    /** The type is that of `RequestedBucketSettings`, but null is refused here. */
    mirror: optional<Mirroring | null>('an object with from and bucket', isMirrorSource),
  }),
  configureBucket: bucketCommand({
    name: bucketName,
    ...bucketSettings,
    /** null: the bucket stops being a mirror. */
    mirror: optional(
      'an object with from and bucket, or null',
      (value): value is Mirroring | null => value === null || isMirrorSource(value),
    ),
  }),
  /**
   * Fails with CONFLICT if the new name is taken. With `replace`, the bucket of that name and its data are removed in
   * the same atomic change.
   */
  renameBucket: bucketCommand({ name: bucketName, to: bucketName, replace: optionalFlag }),
  /**
   * Replaces an ordered mirror with an empty one that has its settings, without its indexes. Changes nothing unless the
   * bucket of that name has this id and is still a mirror.
   */
  renewMirror: bucketCommand({ name: bucketName, id: required('the id of a bucket', isNonNegativeInteger) }),
  /**
   * Replaces these buckets, in one atomic change, with empty ones that have their names and settings and no indexes. Ids
   * of removed buckets are skipped, so a retry changes nothing.
   */
  renewBuckets: { fields: { ids: required('a list of bucket ids', listOf(isNonNegativeInteger)) } },
  /** Permanently removes the bucket and its data. */
  removeBucket: bucketCommand({ name: bucketName }),
  /** Fails with CONFLICT if the bucket has an index of that name with another definition. */
  createIndex: bucketCommand({
    name: bucketName,
    index: indexName,
    on: required('the field to index, such as $.email', isText),
    /** The index is to be unique. Without `onDuplicates`, it stays `building`, as a mirror's index does until the promotion. */
    unique: optionalFlag,
    /**
     * The manager makes the index unique. If it finds duplicates, it removes the constraint (`withdraw`), or leaves the
     * index `checking` (`enforce`).
     */
    onDuplicates: oneOf(['withdraw', 'enforce']),
  }),
  /** How far the manager has come with the unique index of this id. */
  uniqueCheck: { isQuery: true, fields: { id: required('the id of an index', isNonNegativeInteger) } },
  /** Removes the constraint from a unique index. */
  setUnique: bucketCommand({ name: bucketName, index: indexName, unique: required('none', isOneOf(['none'])) }),
  dropIndex: bucketCommand({ name: bucketName, index: indexName }),
  /** Records a finished backup without changing the map. */
  recordBackup: { fields: finishedBackupFields },
} satisfies Readonly<Record<string, ManagerEntry>>;

type ManagerTable = typeof managerOperations;
export type ManagerRequest = RequestsOf<ManagerTable>;
export type BucketAdminCommand = RequestsOf<{
  [Op in keyof ManagerTable as ManagerTable[Op] extends { acceptsOrderId: true } ? Op : never]: ManagerTable[Op];
}>;

/** Returns undefined for an unknown operation, which a caller without types may send. */
export const managerEntryOf = (op: ManagerRequest['op']): ManagerEntry | undefined => managerOperations[op];

export type ReceivedRequest = { readonly request: ManagerRequest; readonly orderId: string | undefined };

/** Throws BAD_REQUEST with a human-readable description of the mistake. */
export function parseManagerRequest(payload: Buffer): ReceivedRequest {
  const isStrict = ({ isNodeOnly }: RequestEntry): boolean => isNodeOnly !== true;
  const { orderId, ...request }: ManagerRequest & { readonly orderId?: string } = parseRequest(
    payload,
    'a request to the manager',
    managerOperations,
    isStrict,
  );
  return { request, orderId };
}
