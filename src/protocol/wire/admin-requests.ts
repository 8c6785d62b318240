/**
 * The operations on a node's `adminSubject`, each declared once. The request types, their validation and the keys of
 * the handlers in `AdminServer` are derived from the table. admin.ts has the responses.
 */
import type { DecidedAttempt } from './backups.js';
import { maxLifetimeBuckets } from './buckets/buckets.js';
import type { ClusterMap } from './cluster/cluster-map.js';
import {
  atMost,
  type FieldlessStepOf,
  isNonNegativeInteger,
  isObject,
  isOneOf,
  isPositiveInteger,
  isReplicaId,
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
  requiredFlag,
  type StepsOf,
} from './request-checks.js';

type AdminEntry = RequestEntry & {
  /** An operator's command. A client that gets no response reports that it may have happened. */
  readonly isCommand?: true;
};
type AdminTable = Readonly<Record<string, AdminEntry>>;

const isHeldShard = objectWith({ shardId: isShardNumber, term: isNonNegativeInteger, nodeId: orAbsent(isText) });
const isDecidedAttempt = (value: unknown): value is DecidedAttempt =>
  Array.isArray(value) && isText(value[0]) && isNonNegativeInteger(value[1]);

const shardId = required('a shard id', isShardNumber);
const shardIds = optional('a list of shard ids', listOf(isShardNumber));
const replicaId = required('a replica id', isReplicaId);
const node = required('a node name', isText);
const bucket = required('a bucket id', isPositiveInteger);
const buckets = optional('a list of bucket ids', listOf(isPositiveInteger));
const index = required('a log index', isPositiveInteger);
const featureLevel = optional('a feature level', isPositiveInteger);
const cut = required('the id of a backup checkpoint', isText);
const heldShards = required('a list of shards with their terms', listOf(isHeldShard));
const decided = required('a list of transaction attempts with their branches', listOf(isDecidedAttempt));
const position = optional('the position from the previous response', isText);
const attempt = required('the id of a recovery attempt', isText);

/** See backups.ts. */
const backupOperations = {
  /** Pauses the writes of all shards that this node leads, for at most `forMs`. */
  hold: { fields: { cut, forMs: required('a positive number of milliseconds', isPositiveInteger) } },
  /**
   * Appends barriers to the logs of these shards, and resumes all writes. A shard's `nodeId` names a node that should
   * keep the checkpoint.
   */
  cut: { fields: { cut, shards: heldShards, over: optional('a list of ids of backup checkpoints', listOf(isText)) } },
  /**
   * Lists the node's checkpoints for the backup's point in time `cut`. `base` is the earlier one on which an
   * incremental backup builds.
   */
  copies: { fields: { cut, base: optional(cut.what, isText) } },
  copyPart: {
    fields: {
      cut,
      shardId,
      part: required('the name of a checkpoint part', isText),
      /** Where the previous response ended; absent: start at the beginning. */
      after: position,
      /** The decisions of the transactions that hold locks in this shard. */
      decided: optional(decided.what, decided.check),
      /** Returns only what was written after this revision. */
      since: optional('a revision', isNonNegativeInteger),
      /** These buckets are returned in full, despite `since`. */
      whole: buckets,
      /** Returns only the keys and leases of these buckets; absent: of all buckets. */
      buckets,
    },
  },
  /** Reads the keys of a leaderless bucket, merged from the replicas on all nodes. Any node can respond. */
  mergedKeys: { fields: { bucket, after: position } },
  /** Releases the checkpoints for the backup's point in time `cut`. */
  letGo: { fields: { cut } },
} satisfies AdminTable;

/** See scan-snapshots.ts. */
const scanSnapshotSteps = {
  /** Reserves a place for the snapshot, and lists the shards that the node leads. */
  prepare: { mapEpoch: required('a cluster map epoch', isNonNegativeInteger) },
  /** Pauses writes, and captures these shards once their logs are applied. */
  hold: { shards: heldShards },
  /** Resumes writes, and fails unless they were paused since `hold`. TTLs are judged at `atMs`. */
  resume: { atMs: required('a time', isNonNegativeInteger), decided },
  /** Restarts the idle timeout. */
  renew: {},
  /** Lets the next snapshot take this one's place: the last page was sent, but the reader may request it again. */
  finish: {},
  /** Ends the snapshot. */
  release: {},
};

const scanSnapshot = {
  fields: {
    step: required(Object.keys(scanSnapshotSteps).join(', '), isOneOf(Object.keys(scanSnapshotSteps))),
    /** Before `resume`, the snapshot's id consists of the random part alone. */
    snapshot: required('a snapshot id', isText),
    bucket,
  },
  steps: scanSnapshotSteps,
};

/** See cluster/recovery.ts. */
const recoverySteps = {
  map: {},
  /**
   * Lists the replicas from this shard id on, as many as fit into a message. With `attempt`, the node must be frozen
   * for that attempt.
   */
  replicas: { from: required('a shard id', isNonNegativeInteger), attempt: optional(attempt.what, isText) },
  /** Stops all replicas of the node until it restarts, which it does by itself unless `commit` follows in time. */
  freeze: { attempt, generation: required('a generation', isNonNegativeInteger) },
  /** The node saves the map and restarts with it. */
  commit: {
    attempt,
    incarnation: required('an incarnation number', isNonNegativeInteger),
    map: required('a cluster map', (value): value is ClusterMap => isObject(value)),
  },
};

const recovery = {
  fields: { step: required('map, replicas, freeze or commit', isOneOf(Object.keys(recoverySteps))) },
  steps: recoverySteps,
};

const adminOperations = {
  /** With `shardId`, reports only that shard, in detail. */
  status: { fields: { shardId: optional(shardId.what, isShardNumber), withVoters: optionalFlag } },
  /** Returns metrics in the Prometheus text format. */
  metrics: { fields: {} },
  /** Returns hot keys and slow operations. */
  traffic: { fields: {} },
  transferLeader: { isCommand: true, fields: { shardId, to: node } },
  /**
   * Sent to the leader when a node's replica cannot continue: adds a new replica with this id on that node in its
   * place.
   */
  replaceReplica: {
    isNodeOnly: true,
    fields: {
      shardId,
      nodeId: node,
      newReplicaId: replicaId,
      /** The highest feature level that the node supports. */
      level: featureLevel,
    },
  },
  /**
   * The shard's leader requests that a node start a replica. `members` is the configuration at `configurationIndex` of
   * the leader's log. If the node has a replica that is not among them, that replica is obsolete.
   */
  hostReplica: {
    isNodeOnly: true,
    fields: {
      shardId,
      term: required('a term', isNonNegativeInteger),
      configurationIndex: required('a log index', isNonNegativeInteger),
      members: required('a list of replica ids', listOf(isReplicaId)),
    },
  },
  /** Discards this node's replica of a shard and builds a new one from the leader. */
  rebuildReplica: { isCommand: true, fields: { shardId } },
  /**
   * The shard's leader requests this replica's digest as of the `Digest` entry at `index`. `isWhole`: all hashes, not
   * only the root.
   */
  digest: { fields: { shardId, index, isWhole: optionalFlag } },
  /**
   * The shard's leader reports that this replica differed from a majority of replicas after the entry at `index`.
   * `mayGo`: all of that majority are reachable, healthy and equal right now, so this replica is to be replaced. The
   * leader repeats the message while that holds.
   */
  outvoted: { isNodeOnly: true, fields: { shardId, replicaId, index, mayGo: requiredFlag } },
  /**
   * Returns the results of replica comparisons, for the shards that this node leads and for leaderless replicas.
   * `order` lists shards whose Raft replicas are to be compared again, and `leaderlessOrder` those whose leaderless
   * replicas are.
   */
  comparisons: { fields: { order: shardIds, leaderlessOrder: shardIds } },
  /** Lists a bucket's leases in the shards that this node leads. */
  leases: {
    fields: {
      bucket,
      /** The `last` of the previous page. */
      after: optional('a position', objectWith({ shard: isNonNegativeInteger, revision: isNonNegativeInteger })),
    },
  },
  /**
   * Reads an ordered bucket's retained versions above a revision, from the shard's leader. Unless it is an error, the
   * response is a `ChangeFeedResponse` in protobuf.
   */
  versions: {
    fields: {
      shardId,
      bucket,
      ringTag: required('the ring tag of a bucket', atMost(maxLifetimeBuckets, isPositiveInteger)),
      after: required('a revision', isNonNegativeInteger),
      maxCount: required('a number of versions', isNonNegativeInteger),
    },
  },
  /** Describes a bucket of another cluster that a mirror is to follow. */
  inspectSource: {
    fields: { from: required('a remote or its servers', isText), bucket: required('a bucket name', isText) },
  },
  ...backupOperations,
  scanSnapshot,
  recovery,
  /** Returns the node's copy of the cluster map. Release 0.6 probes for strays with `onlyOldReleases`, and must get no map. */
  map: { fields: { onlyOldReleases: optionalFlag } },
  /**
   * Returns how far a node has come with its start. With `marksDirectory`, a starting node first marks its data directory
   * for the lowest served level.
   */
  founding: { fields: { marksDirectory: optionalFlag } },
  /**
   * The manager requests the feature levels that the node supports, for a rolling upgrade. With `prepare`, the next
   * records may be of that level, so the node durably marks its data directory for it before it responds.
   */
  featureLevel: { fields: { prepare: featureLevel } },
} satisfies AdminTable;

export type AdminRequest = RequestsOf<typeof adminOperations>;
export type BackupRequest = RequestsOf<typeof backupOperations>;
export type ScanSnapshotRequest = RequestsOf<{ scanSnapshot: typeof scanSnapshot }>;
export type ScanSnapshotStep = StepsOf<typeof scanSnapshotSteps>;
export type ScanSnapshotNotice = FieldlessStepOf<typeof scanSnapshotSteps>;
export type RecoveryRequest = RequestsOf<{ recovery: typeof recovery }>;

/** Returns undefined for an unknown operation, which a caller without types may send. */
export const adminEntryOf = (op: AdminRequest['op']): AdminEntry | undefined => adminOperations[op];

/** Whether the request changes a node, and only other nodes send it. */
export const isNodeOnlyRequest = (request: AdminRequest): boolean =>
  adminEntryOf(request.op)?.isNodeOnly ?? (request.op === 'featureLevel' && request.prepare !== undefined);

/**
 * Throws BAD_REQUEST with a readable reason. Unknown fields are allowed, because nodes of other versions may send them.
 */
export const parseAdminRequest = (payload: Buffer): AdminRequest =>
  parseRequest(payload, 'an admin request', adminOperations);
