/** Parses and validates the admin requests that a node receives from operators and from other nodes. */
import {
  type AdminRequest,
  isBoolean,
  isNonNegativeInteger,
  isObject,
  isPositiveInteger,
  isReplicaId,
  isShardId,
  isText,
  listOf,
  maxLifetimeBuckets,
  type OperationChecks,
  optional,
  parseRequest,
  required,
  scanSnapshotSteps,
  type ValueCheck,
} from '../../../protocol/wire/index.js';

const shardId = required('a shard id', isShardId);
const shardIds = optional('a list of shard ids', listOf(isShardId));
const node = required('a node name', isText);

const cut = required('the id of a backup checkpoint', isText);
const cuts = optional('a list of ids of backup checkpoints', listOf(isText));
const isHeldShard: ValueCheck = (value) =>
  isObject(value) &&
  isShardId(value.shardId) &&
  isNonNegativeInteger(value.term) &&
  (value.nodeId === undefined || isText(value.nodeId));
const isDecidedAttempt: ValueCheck = (value) =>
  Array.isArray(value) && isText(value[0]) && isNonNegativeInteger(value[1]);

const recoverySteps: readonly unknown[] = ['map', 'replicas', 'freeze', 'commit'];

const requestChecks: OperationChecks & Readonly<Record<AdminRequest['op'], unknown>> = {
  status: {
    shardId: optional('a shard id', isShardId),
    withVoters: optional('true or false', (value) => typeof value === 'boolean'),
  },
  metrics: {},
  traffic: {},
  transferLeader: { shardId, to: node },
  replaceReplica: {
    shardId,
    nodeId: node,
    newReplicaId: required('a replica id', isReplicaId),
    level: optional('a feature level', isPositiveInteger),
  },
  hostReplica: {
    shardId,
    term: required('a term', isNonNegativeInteger),
    configurationIndex: required('a log index', isNonNegativeInteger),
    members: required('a list of replica ids', listOf(isReplicaId)),
  },
  rebuildReplica: { shardId },
  digest: {
    shardId,
    index: required('a log index', isPositiveInteger),
    isWhole: optional('true or false', isBoolean),
  },
  outvoted: {
    shardId,
    replicaId: required('a replica id', isReplicaId),
    index: required('a log index', isPositiveInteger),
    mayGo: required('true or false', isBoolean),
  },
  comparisons: { order: shardIds, leaderlessOrder: shardIds },
  leases: { bucket: required('a bucket id', isPositiveInteger) },
  versions: {
    shardId,
    bucket: required('a bucket id', isPositiveInteger),
    ringTag: required(
      'the ring tag of a bucket',
      (tag) => isPositiveInteger(tag) && (tag as number) <= maxLifetimeBuckets,
    ),
    after: required('a revision', isNonNegativeInteger),
    maxCount: required('a number of versions', isNonNegativeInteger),
  },
  inspectSource: {
    from: required('a remote or its servers', isText),
    bucket: required('a bucket name', isText),
  },
  hold: { cut, forMs: required('a positive number of milliseconds', isPositiveInteger) },
  cut: { cut, shards: required('a list of shards with their terms', listOf(isHeldShard)), over: cuts },
  copies: { cut, base: optional('the id of a backup checkpoint', isText) },
  copyPart: {
    cut,
    shardId,
    part: required('the name of a checkpoint part', isText),
    after: optional('the position from the previous response', isText),
    decided: optional('a list of transaction attempts with their branches', listOf(isDecidedAttempt)),
    since: optional('a revision', isNonNegativeInteger),
    whole: optional('a list of bucket ids', listOf(isPositiveInteger)),
    buckets: optional('a list of bucket ids', listOf(isPositiveInteger)),
  },
  mergedKeys: {
    bucket: required('a bucket id', isPositiveInteger),
    after: optional('the position from the previous response', isText),
  },
  letGo: { cut },
  scanSnapshot: {
    step: required(scanSnapshotSteps.join(', '), (step) => scanSnapshotSteps.some((knownStep) => knownStep === step)),
    snapshot: required('a snapshot id', isText),
    bucket: required('a bucket id', isPositiveInteger),
    mapEpoch: optional('a cluster map epoch', isNonNegativeInteger),
    shards: optional('a list of shards with their terms', listOf(isHeldShard)),
    atMs: optional('a time', isNonNegativeInteger),
    decided: optional('a list of transaction attempts with their branches', listOf(isDecidedAttempt)),
  },
  recovery: {
    step: required('map, replicas, freeze or commit', (step) => recoverySteps.includes(step)),
    from: optional('a shard id', isNonNegativeInteger),
    attempt: optional('the id of a recovery attempt', isText),
    generation: optional('a generation', isNonNegativeInteger),
    incarnation: optional('an incarnation number', isNonNegativeInteger),
    map: optional('a cluster map', isObject),
  },
  map: { onlyOldReleases: optional('true or false', isBoolean) },
  founding: {},
  featureLevel: { prepare: optional('a feature level', isPositiveInteger) },
};

/**
 * Throws BAD_REQUEST with a readable reason. Unknown fields are allowed, because nodes of other versions may send them.
 */
export const parseAdminRequest = (payload: Buffer): AdminRequest =>
  parseRequest(payload, 'an admin request', requestChecks, () => false) as unknown as AdminRequest;
