/** Administration of one node: JSON request and answer on `adminSubject`. */

import type { ErrorCode, Happened, LatencyFigures, NodeId, ReplicaId, ShardId } from '../../base/index.js';
import type { BackupAnswer, BackupRequest } from './backups.js';
import type { BucketUse } from './bounds.js';
import type { bucketLevels } from './buckets.js';
import type { ClusterMap } from './cluster-map.js';
import type { DigestAnswer, NodeComparisons, ReplicaDifference } from './comparisons.js';
import type { ComparedDiskSpeed } from './disk-speed.js';
import type { Credentials } from './expiries.js';
import type { LastBackup } from './last-backup.js';
import type { FollowedMirror, InspectedSource } from './mirror-sources.js';
import type { RecoveryAnswer, RecoveryRequest } from './recovery.js';
import type { NodeTraffic } from './traffic.js';

/** What a leader knows of one other member. */
export type FollowerStatus = {
  readonly replicaId: ReplicaId;
  readonly state: 'probe' | 'replicate' | 'snapshot';
  readonly matchIndex: number;
  readonly nextIndex: number;
  /** It answered lately. In a quiet shard nobody is asked. */
  readonly isActive: boolean;
};

/** What is told only when one shard is asked for. */
export type ShardDetail = {
  /** 0: nobody, in this term. */
  readonly votedFor: ReplicaId;
  readonly persistedIndex: number;
  /** `outgoing` is empty unless the configuration is joint. */
  readonly voters: readonly ReplicaId[];
  readonly outgoing: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  /** Where members live, by replica id. */
  readonly nodes: Readonly<Record<string, NodeId>>;
  /** The replica that leadership is being handed to; 0: none. */
  readonly transferringTo: ReplicaId;
  /** Empty unless this replica leads. */
  readonly followers: readonly FollowerStatus[];
};

export type ShardStatus = {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /** `learner`: does not vote, or not yet in every half of a joint configuration. `damaged`: waits to be replaced; or `damage` says
   * why a leader ought to be. */
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader' | 'learner' | 'damaged';
  readonly leaderNode: NodeId | null;
  readonly term: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  /** On a leader: entries the furthest behind follower still lacks. Elsewhere null. */
  readonly lagEntries: number | null;
  readonly damage: string | null;
  /** Neither heartbeats nor timers until something happens. Absent: an older node, which does not tell. */
  readonly isQuiet?: boolean;
  /** On a leader: replicas on nodes that say nothing. Absent: none, or an older node, which does not tell. */
  readonly silentReplicas?: number;
  /** On a leader: its replicas do not hold the same. Absent: they do, or nobody has looked. */
  readonly difference?: Pick<ReplicaDifference, 'sides' | 'isDecided'>;
  readonly detail?: ShardDetail;
};

/** What a node knows of the link from another node to itself. */
export type PeerStatus = {
  readonly nodeId: NodeId;
  /** null: never, in this life of the node. */
  readonly heardAgoMs: number | null;
  /** Nothing came for an election timeout. */
  readonly isSilent: boolean;
};

/** `full`: writes are refused, to keep the reserve. `nearlyFull`: there is less than twice the reserve. */
export type RoomState = 'roomy' | 'nearlyFull' | 'full';

/** Of reads with their level; without one: of writes. */
export type OperationLatencies = LatencyFigures & {
  readonly bucketKind: 'raft' | 'leaderless';
  readonly level?: (typeof bucketLevels)[number];
};

/** Since the start. */
export type NodeLatencies = {
  /** From the message that brought an operation to its answer. */
  readonly operations: readonly OperationLatencies[];
  /** Synced writes of the log. */
  readonly logSyncs: LatencyFigures;
  /** How late the node came to what was due: it does one thing at a time. */
  readonly eventLoop: LatencyFigures;
};

export type NodeStatus = {
  readonly nodeId: NodeId;
  readonly cluster: string;
  readonly version: string;
  readonly pid: number;
  readonly startedAtMs: number;
  readonly incarnation: number;
  readonly shards: readonly ShardStatus[];
  readonly wal: {
    readonly segments: number;
    readonly bytesOnDisk: number;
    readonly bytesWritten: number;
    readonly records: number;
    readonly syncs: number;
    readonly isFull: boolean;
  };
  /** Absent: an older node, which does not tell. */
  readonly diskSpeed?: ComparedDiskSpeed;
  /** Of the file system that the data are on. Absent: not known, or an older node, which does not tell. */
  readonly disk?: { readonly state: RoomState; readonly freeBytes: number; readonly reserveBytes: number };
  /** What keeps the state on disk: rocksdb or classic-level. Absent: an older node, which does not tell. */
  readonly engine?: string;
  readonly memory: { readonly residentBytes: number; readonly heapBytes: number };
  /** Absent: an older node, which does not tell. */
  readonly uptimeMs?: number;
  /** Every other node of the cluster. Absent: an older node, which does not tell. */
  readonly peers?: readonly PeerStatus[];
  /** Of each index that the node keeps: how much of its shards it has, from 0 to 1. Absent: an older node, which does not tell. */
  readonly indexes?: readonly {
    readonly id: number;
    readonly part: number;
    /** Writes that bring in a value of another key are refused in all of its shards here. */
    readonly isUnique?: boolean;
  }[];
  /** The mirrors whose sources the node follows. Absent: there are none, or the node is an older one. */
  readonly mirrors?: readonly FollowedMirror[];
  /** Absent: the node needs no certificate and no login that expires, or is an older one. */
  readonly credentials?: Credentials;
  /** null: none is recorded. Absent: the node has no replica of the system shard, or the feature level is below 15. */
  readonly lastBackup?: LastBackup | null;
  /** Of each bucket that has a bound. Absent: none has. */
  readonly buckets?: readonly BucketUse[];
  /** Absent: an older node, which does not tell. */
  readonly latencies?: NodeLatencies;
  /** Monotonic counters since the start, by name. */
  readonly counters: Readonly<Record<string, number>>;
};

export type AdminRequest =
  /** With `shardId` that shard alone, in detail; an older node tells of all, without detail. */
  | { readonly op: 'status'; readonly shardId?: number }
  | { readonly op: 'transferLeader'; readonly shardId: number; readonly to: string }
  /** A node's replica of a shard cannot go on: take in a new one there, under this id (asked of the leader). */
  | {
      readonly op: 'replaceReplica';
      readonly shardId: number;
      readonly nodeId: string;
      readonly newReplicaId: number;
      /** The greatest feature level that the node speaks; absent: the first. */
      readonly level?: number;
    }
  /**
   * The shard's leader asks a node to begin a replica, and says who its members are by the configuration at
   * `configurationIndex` of its log: a replica the node has and that is none of them is of the past.
   */
  | {
      readonly op: 'hostReplica';
      readonly shardId: number;
      readonly term: number;
      readonly configurationIndex: number;
      readonly members: readonly number[];
    }
  /** The node's copy of the cluster map. */
  | { readonly op: 'map' }
  /** How far a founding node came with its first start; asked before a cluster is founded. */
  | { readonly op: 'founding' }
  /**
   * Which feature levels the node speaks; asked by the manager. `prepare`: the next records may be of this level, so mark the
   * data directory for it, durably, before the answer. An older node knows no such operation: it speaks the first.
   */
  | { readonly op: 'featureLevel'; readonly prepare?: number }
  /** Give up this node's replica of a shard and begin a new one from the leader. */
  | { readonly op: 'rebuildReplica'; readonly shardId: number }
  /** What the replica here holds after an entry of its log that wanted a digest; asked by the shard's leader. `isWhole`: all of it. */
  | { readonly op: 'digest'; readonly shardId: number; readonly index: number; readonly isWhole?: boolean }
  /**
   * The shard's leader says that this replica differed from a majority of the others after that entry. `mayGo`: all of these are there,
   * sound and equal at this moment, so it is to be replaced; said again while that is so.
   */
  | {
      readonly op: 'outvoted';
      readonly shardId: number;
      readonly replicaId: number;
      readonly index: number;
      readonly mayGo: boolean;
    }
  /**
   * How the replicas of the shards that are led here compare, and leaderless copies. `order`: of these, compare the replicas anew;
   * `leaderlessOrder`: the leaderless copies.
   */
  | { readonly op: 'comparisons'; readonly order?: readonly number[]; readonly leaderlessOrder?: readonly number[] }
  /** The leases of a bucket in the shards that are led here. `after`: the `last` of the previous page. */
  | { readonly op: 'leases'; readonly bucket: number; readonly after?: LeasePosition }
  /** The description of a bucket in another cluster, which a mirror is to follow. An older node knows no such operation. */
  | { readonly op: 'inspectSource'; readonly from: string; readonly bucket: string }
  | BackupRequest
  | RecoveryRequest
  /** Prometheus text. */
  | { readonly op: 'metrics' }
  /** Busy keys, slow operations. An older node knows no such operation. */
  | { readonly op: 'traffic' };

export type ListedLease = {
  /** Base64. */
  readonly name: string;
  readonly revision: number;
  readonly leftMs: number;
  readonly grantedMs: number;
  readonly keyCount: number;
};

/** `more`: the node has others, which found no room. */
export type ListedLeases = {
  readonly leases: readonly ListedLease[];
  readonly more: boolean;
  /** With `more`: where the page ended. A node of release 0.2 has no further pages. */
  readonly last?: LeasePosition;
};

export type LeasePosition = { readonly shard: number; readonly revision: number };

/**
 * `new`: it has nothing. `founding`: it has begun with the founding replicas, and does not know that the cluster ever
 * worked. `established`: the cluster exists.
 */
export type FoundingState = 'new' | 'founding' | 'established';

export type NodeLevel = {
  /** The greatest feature level that the node speaks. */
  readonly level: number;
  /** What its data directory is marked for. */
  readonly prepared: number;
};

export type ErrorBody = { readonly code: ErrorCode; readonly message: string; readonly happened: Happened };

export type AdminAnswer =
  | { readonly status: NodeStatus }
  | { readonly done: true }
  /** The replica is a member, and that is committed. `level`: what its directory must be marked for; absent: the first. */
  | { readonly member: number; readonly level?: number }
  | { readonly metrics: string }
  | { readonly traffic: NodeTraffic }
  | InspectedSource
  | { readonly map: ClusterMap }
  | { readonly founding: FoundingState }
  | { readonly digest: DigestAnswer }
  | ListedLeases
  | NodeComparisons
  | NodeLevel
  | BackupAnswer
  | RecoveryAnswer
  | { readonly error: ErrorBody };
