/**
 * Validates the shape of requests to the manager. The admin commands check whether the named nodes, shards and settings
 * exist.
 */
import {
  acceptsOrderId,
  type BucketSetting,
  backupKinds,
  bucketSettingList,
  type FieldCheck,
  hasSettingType,
  isBoolean,
  isNonNegativeInteger,
  isNumber,
  isObject,
  isPositiveInteger,
  isShardId,
  isText,
  listOf,
  type ManagerRequest,
  maxBackupLocationLength,
  maxLifetimeBuckets,
  type OperationChecks,
  optional,
  parseRequest,
  required,
  type ShardReport,
  type ValueCheck,
} from '../../protocol/wire/index.js';

const movePhases: readonly unknown[] = ['waiting', 'copying', 'swapping', 'settled'] satisfies ShardReport['phase'][];

const isReport: ValueCheck = (value) =>
  isObject(value) &&
  isShardId(value.shardId) &&
  isNonNegativeInteger(value.epoch) &&
  isNonNegativeInteger(value.term) &&
  movePhases.includes(value.phase) &&
  listOf(isText)(value.missing) &&
  isNonNegativeInteger(value.matchIndex) &&
  isNonNegativeInteger(value.lastIndex);

const isShardWork: ValueCheck = (value) =>
  isObject(value) &&
  isShardId(value.shardId) &&
  [value.reads, value.writes, value.hottestPosition, value.hottestOperations].every(isNonNegativeInteger);

const isShardSize: ValueCheck = (value) =>
  isObject(value) &&
  isShardId(value.shardId) &&
  [value.arcStart, value.arcEnd, value.bytes].every(isNonNegativeInteger);

const isMachine: ValueCheck = (value) => isObject(value) && isText(value.hostname) && isPositiveInteger(value.cores);

const isJoiningNode: ValueCheck = (value) =>
  isObject(value) &&
  isText(value.id) &&
  isText(value.zone) &&
  isNumber(value.weight) &&
  [value.host, value.region].every((name) => name === undefined || isText(name)) &&
  (value.level === undefined || isPositiveInteger(value.level));

const isMirrorSource: ValueCheck = (value) => isObject(value) && isText(value.from) && isText(value.bucket);

const node = required('the name of a node', isText);
const shard = required('the number of a shard', isShardId);

const bucketName = required('the name of a bucket', isText);
const indexName = required('the name of an index', isText);
const oneOf = (allowedValues: readonly unknown[]) =>
  optional(`one of ${allowedValues.join(', ')}`, (value) => allowedValues.includes(value));

function fieldCheckOf(setting: BucketSetting): FieldCheck {
  const { words: allowedValues, expected = 'true or false', max } = setting;
  if (allowedValues !== undefined) return oneOf(allowedValues);
  return optional(expected, (value) => hasSettingType(setting, value) && (max === undefined || Number(value) <= max));
}
const bucketSettings = Object.fromEntries(bucketSettingList.map((setting) => [setting.name, fieldCheckOf(setting)]));

const operations: OperationChecks & Readonly<Record<ManagerRequest['op'], unknown>> = {
  report: { node, shards: required('a list of reports', listOf(isReport)) },
  view: {},
  releaseLocks: {},
  load: {
    node,
    periodMs: required('milliseconds above 0', isPositiveInteger),
    operations: required('a whole number', isNonNegativeInteger),
    processorMs: required('milliseconds', isNonNegativeInteger),
    eventLoopMs: optional('milliseconds', isNonNegativeInteger),
    lagMs: optional('milliseconds', isNonNegativeInteger),
    machine: optional('an object with hostname and cores', isMachine),
    shards: required('a list of shard loads', listOf(isShardWork)),
    sizes: required('a list of shard sizes', listOf(isShardSize)),
  },
  map: {},
  history: {
    limit: required('a whole number above 0', isPositiveInteger),
    before: optional('an epoch', isNonNegativeInteger),
  },
  join: { node: required('an object with id, zone and weight', isJoiningNode) },
  drain: { node },
  recommission: { node },
  decommission: { node, force: optional('true or false', isBoolean) },
  setNode: {
    node,
    zone: optional('a text', isText),
    weight: optional('a number', isNumber),
    host: optional('a text', isText),
    region: optional('a text', isText),
  },
  move: { shard, from: node, to: node },
  cancelMove: { shard },
  split: { shard, at: required('a position on the ring', isNonNegativeInteger) },
  settings: { set: required('an object of settings', isObject) },
  createBucket: {
    name: bucketName,
    ...bucketSettings,
    ringTag: optional(
      'the ring tag of a bucket',
      (tag) => isNonNegativeInteger(tag) && (tag as number) <= maxLifetimeBuckets,
    ),
    mirror: optional('an object with from and bucket', isMirrorSource),
  },
  configureBucket: {
    name: bucketName,
    ...bucketSettings,
    mirror: optional('an object with from and bucket, or null', (value) => value === null || isMirrorSource(value)),
  },
  renameBucket: { name: bucketName, to: bucketName, replace: optional('true or false', isBoolean) },
  renewMirror: { name: bucketName, id: required('the id of a bucket', isNonNegativeInteger) },
  renewBuckets: { ids: required('a list of bucket ids', listOf(isNonNegativeInteger)) },
  removeBucket: { name: bucketName },
  createIndex: {
    name: bucketName,
    index: indexName,
    on: required('the field to index, such as $.email', isText),
    unique: optional('true or false', isBoolean),
  },
  setUnique: { name: bucketName, index: indexName, unique: oneOf(['checking', 'kept', 'none']) },
  dropIndex: { name: bucketName, index: indexName },
  recordBackup: {
    kind: required(`one of ${backupKinds.join(', ')}`, (value) => backupKinds.some((kind) => kind === value)),
    location: required(
      `a string of at most ${maxBackupLocationLength} characters`,
      (value) => typeof value === 'string' && value.length <= maxBackupLocationLength,
    ),
    ageMs: required('milliseconds', isNonNegativeInteger),
  },
};

const maxCommandIdLength = 64;
const orderId = optional(
  `a string of 1 to ${maxCommandIdLength} characters`,
  (value) => typeof value === 'string' && value.length > 0 && value.length <= maxCommandIdLength,
);

const requestChecksWithIds: OperationChecks = Object.fromEntries(
  Object.entries<OperationChecks[string]>(operations).map(([op, checks]) => [
    op,
    acceptsOrderId(op) ? { ...checks, orderId } : checks,
  ]),
);

export type ReceivedRequest = { readonly request: ManagerRequest; readonly orderId: string | undefined };

const isAdminCommand = (op: string): boolean => op !== 'report' && op !== 'load';

/** Throws BAD_REQUEST with a human-readable description of the mistake. */
export function parseManagerRequest(payload: Buffer): ReceivedRequest {
  const { orderId: id, ...request } = parseRequest(
    payload,
    'a request to the manager',
    requestChecksWithIds,
    isAdminCommand,
  );
  return { request: request as unknown as ManagerRequest, orderId: id as string | undefined };
}
