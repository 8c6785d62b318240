/** Parses and validates the admin requests that a node receives from operators and from other nodes. */
import {
  type AdminRequest,
  type Check,
  isCount,
  isFlag,
  isObject,
  isPositive,
  isReplicaId,
  isShardId,
  isText,
  listOf,
  maxBucketsEver,
  type OperationChecks,
  optional,
  parseRequest,
  required,
  scanSnapshotSteps,
} from '../../../protocol/wire/index.js';

const shardId = required('the number of a shard', isShardId);
const shardIds = optional('a list of numbers of shards', listOf(isShardId));
const node = required('the name of a node', isText);

const cut = required('the name of a cut', isText);
const cuts = optional('a list of names of cuts', listOf(isText));
const isHeldShard: Check = (value) =>
  isObject(value) &&
  isShardId(value.shardId) &&
  isCount(value.term) &&
  (value.nodeId === undefined || isText(value.nodeId));
const isDecided: Check = (value) => Array.isArray(value) && isText(value[0]) && isCount(value[1]);

const recoverySteps: readonly unknown[] = ['map', 'replicas', 'freeze', 'commit'];

const operations: OperationChecks & Readonly<Record<AdminRequest['op'], unknown>> = {
  status: {
    shardId: optional('the number of a shard', isShardId),
    withVoters: optional('true or false', (value) => typeof value === 'boolean'),
  },
  metrics: {},
  traffic: {},
  transferLeader: { shardId, to: node },
  replaceReplica: {
    shardId,
    nodeId: node,
    newReplicaId: required('the id of a replica', isReplicaId),
    level: optional('a feature level', isPositive),
  },
  hostReplica: {
    shardId,
    term: required('a term', isCount),
    configurationIndex: required('an index of the log', isCount),
    members: required('a list of ids of replicas', listOf(isReplicaId)),
  },
  rebuildReplica: { shardId },
  digest: {
    shardId,
    index: required('an index of the log', isPositive),
    isWhole: optional('true or false', isFlag),
  },
  outvoted: {
    shardId,
    replicaId: required('the id of a replica', isReplicaId),
    index: required('an index of the log', isPositive),
    mayGo: required('true or false', isFlag),
  },
  comparisons: { order: shardIds, leaderlessOrder: shardIds },
  leases: { bucket: required('the number of a bucket', isPositive) },
  versions: {
    shardId,
    bucket: required('the number of a bucket', isPositive),
    ringTag: required('the ring tag of a bucket', (tag) => isPositive(tag) && (tag as number) <= maxBucketsEver),
    after: required('a revision', isCount),
    maxCount: required('a number of versions', isCount),
  },
  inspectSource: {
    from: required('a remote or its servers', isText),
    bucket: required('the name of a bucket', isText),
  },
  hold: { cut, forMs: required('milliseconds above 0', isPositive) },
  cut: { cut, shards: required('a list of shards with their terms', listOf(isHeldShard)), over: cuts },
  copies: { cut, base: optional('the name of a cut', isText) },
  copyPart: {
    cut,
    shardId,
    part: required('a part of a copy', isText),
    after: optional('where the last answer ended', isText),
    decided: optional('a list of attempts and branches', listOf(isDecided)),
    since: optional('a revision', isCount),
    whole: optional('a list of numbers of buckets', listOf(isPositive)),
    buckets: optional('a list of numbers of buckets', listOf(isPositive)),
  },
  mergedKeys: {
    bucket: required('the number of a bucket', isPositive),
    after: optional('where the last answer ended', isText),
  },
  letGo: { cut },
  scanSnapshot: {
    step: required(scanSnapshotSteps.join(', '), (step) => scanSnapshotSteps.some((known) => known === step)),
    snapshot: required('the id of a snapshot', isText),
    bucket: required('the number of a bucket', isPositive),
    mapEpoch: optional('the epoch of a map', isCount),
    shards: optional('a list of shards with their terms', listOf(isHeldShard)),
    atMs: optional('a time', isCount),
    decided: optional('a list of attempts and branches', listOf(isDecided)),
  },
  recovery: {
    step: required('map, replicas, freeze or commit', (step) => recoverySteps.includes(step)),
    from: optional('the number of a shard', isCount),
    attempt: optional('the name of an attempt', isText),
    generation: optional('a generation', isCount),
    incarnation: optional('the number of a life', isCount),
    map: optional('a cluster map', isObject),
  },
  map: { onlyOldReleases: optional('true or false', isFlag) },
  founding: {},
  featureLevel: { prepare: optional('a feature level', isPositive) },
};

/**
 * Throws BAD_REQUEST with a readable reason. Unknown fields are allowed, because nodes of other versions may send them.
 */
export const parseAdminRequest = (payload: Buffer): AdminRequest =>
  parseRequest(payload, 'an admin request', operations, () => false) as unknown as AdminRequest;
