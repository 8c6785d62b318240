/** The JSON responses on a node's `adminSubject`. admin-requests.ts has the requests. */

import type { ErrorCode, Happened, LatencySnapshot, NodeId, ReplicaId, ShardId } from '../../base/index.js';
import type { BackupAnswer } from './backups.js';
import type { bucketLevels } from './buckets/bucket-settings.js';
import type { BucketUse } from './buckets/quotas.js';
import type { ClusterMap } from './cluster/cluster-map.js';
import type { FinishedBackup } from './cluster/manager-requests.js';
import type { RecoveryAnswer } from './cluster/recovery.js';
import type { StrayNode, SubjectConflict } from './cluster/strays.js';
import type { FollowedMirror, InspectedSource } from './mirrors/mirror-sources.js';
import type { ScanSnapshotAnswer } from './scan-snapshots.js';
import type { DigestResponse, NodeComparisons, ReplicaDifference } from './status/comparisons.js';
import type { ComparedDiskSpeed } from './status/disk-speed.js';
import type { Credentials } from './status/expiries.js';
import type { MemoryParts } from './status/memory-parts.js';
import type { NatsPathsStatus } from './status/nats-paths.js';
import type { ReceptionStatus } from './status/reception.js';
import type { NodeTraffic } from './status/traffic.js';
import type { UnservedApi } from './status/unserved.js';

/** The leader's view of one follower's replication progress. */
export type FollowerStatus = {
  readonly replicaId: ReplicaId;
  readonly state: 'probe' | 'replicate' | 'snapshot';
  readonly matchIndex: number;
  readonly nextIndex: number;
  /** Whether the follower has responded recently. The leader of a quiescent shard sends nothing to respond to. */
  readonly isActive: boolean;
  /** The time since its last snapshot advanced: in the transfer, the installation or the entries behind it. */
  readonly snapshotProgressAgoMs?: number;
  /** Why its last snapshot was refused or failed, if there was no progress since. */
  readonly snapshotFailure?: string;
};

/** Details that a node reports only when the request names a single shard. */
export type ShardDetail = {
  /** 0: the replica has not voted in this term. */
  readonly votedFor: ReplicaId;
  readonly persistedIndex: number;
  /** `outgoing` is empty unless the configuration is joint. */
  readonly voters: readonly ReplicaId[];
  readonly outgoing: readonly ReplicaId[];
  readonly learners: readonly ReplicaId[];
  /** The node of each member, by replica id. */
  readonly nodes: Readonly<Record<string, NodeId>>;
  /** The target of a leadership transfer in progress; 0: none. */
  readonly transferringTo: ReplicaId;
  /** Empty unless this replica leads. */
  readonly followers: readonly FollowerStatus[];
};

/** A voter of a Raft configuration. Only a leader reports the lag. */
export type VoterStatus = {
  readonly replicaId: ReplicaId;
  readonly node: NodeId;
  /** The size of the committed entries that the voter has not acknowledged. Absent if it is unknown. */
  readonly lagBytes?: number;
  readonly needsSnapshot?: true;
};

export type ShardStatus = {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  /**
   * `learner`: the replica does not vote, or does not yet vote in both halves of a joint configuration. `damaged`: it
   * is waiting to be replaced. A leader that should be replaced keeps its role, and `damage` gives the reason.
   */
  readonly role: 'follower' | 'preCandidate' | 'candidate' | 'leader' | 'learner' | 'damaged';
  readonly leaderNode: NodeId | null;
  readonly term: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  /** On a leader, the number of entries that the slowest follower lacks. null on other replicas. */
  readonly lagEntries: number | null;
  readonly damage: string | null;
  /** Whether the shard is quiescent: it runs no heartbeats or timers until it has work. Absent for a damaged replica. */
  readonly isQuiet?: boolean;
  /** @internal On a leader, the number of replicas on unresponsive nodes. Absent if there are none. */
  readonly silentReplicas?: number;
  /** @internal Set on a leader whose replicas have diverged. Absent if they are equal or have not been compared. */
  readonly difference?: Pick<ReplicaDifference, 'sides' | 'isDecided'>;
  /** @internal With `withVoters`: the Raft configuration, from a leader or a replica that knows none. */
  readonly voters?: readonly VoterStatus[];
  /** @internal The other half of a joint configuration. */
  readonly outgoingVoters?: readonly VoterStatus[];
  /** @internal The committed entries that a follower has not applied. Absent if it keeps up. */
  readonly overdueEntries?: number;
  /** @internal A move or a split is creating or removing this replica. */
  readonly isInTransit?: true;
  /** @internal */
  readonly detail?: ShardDetail;
};

/** The state of the inbound link from another node. */
export type PeerStatus = {
  readonly nodeId: NodeId;
  /** null: nothing was received from the peer since this node started. */
  readonly heardAgoMs: number | null;
  /** Whether nothing was received from the peer for an election timeout. */
  readonly isSilent: boolean;
};

/**
 * The state of free disk space. `full`: writes are refused to protect the reserve. `nearlyFull`: less than twice the
 * reserve is free.
 */
export type FreeSpaceState = 'roomy' | 'nearlyFull' | 'full';

/** Latencies of reads at one consistency level or, without `level`, of writes. */
export type OperationLatencies = LatencySnapshot & {
  readonly bucketKind: 'raft' | 'leaderless';
  readonly level?: (typeof bucketLevels)[number];
};

/** Latencies since the node started. */
export type NodeLatencies = {
  /** Measured from the arrival of an operation's message to its response. */
  readonly operations: readonly OperationLatencies[];
  /** Durations of synced writes to the write-ahead log. */
  readonly logSyncs: LatencySnapshot;
  /** Event loop lag: how late the node ran work that was due. */
  readonly eventLoop: LatencySnapshot;
};

/** The newest point in time to which a backup can restore every bucket, as the system shard records it. */
export type LastBackup = FinishedBackup & { readonly takenAtMs: number };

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
  /** @internal */
  readonly diskSpeed: ComparedDiskSpeed;
  /** Free space on the data directory's file system. Absent if it is unknown. */
  readonly disk?: { readonly state: FreeSpaceState; readonly freeBytes: number; readonly reserveBytes: number };
  /** The storage engine: rocksdb or classic-level. */
  readonly engine?: string;
  /** `heapBytes` is the used heap. */
  readonly memory: {
    readonly residentBytes: number;
    readonly heapBytes: number;
    /** @internal */
    readonly parts?: MemoryParts;
  };
  readonly uptimeMs: number;
  /** Every other node of the cluster. */
  readonly peers: readonly PeerStatus[];
  /** @internal The build progress of each secondary index over this node's shards, from 0 to 1. */
  readonly indexes?: readonly {
    readonly id: number;
    readonly part: number;
    /**
     * If all shards on this node refuse writes that would duplicate the indexed value of another key: the oldest map epoch
     * that one has its rule from.
     */
    readonly ruleEpoch?: number;
  }[];
  /** @internal The snapshots that this node is sending. Absent if there are none. */
  readonly sendingSnapshots?: readonly SentSnapshot[];
  /** @internal See `PlacementView`. Only the manager reports it, and only if there is a problem or a warning. */
  readonly placement?: { readonly problems: readonly string[]; readonly warnings: readonly string[] };
  /** @internal The mirrors whose sources this node follows. Absent if there are none. */
  readonly mirrors?: readonly FollowedMirror[];
  /** @internal Absent if the node uses no certificate or login that expires. */
  readonly credentials?: Credentials;
  /** @internal The node's `jetstreamLeafServers` that need no login. Absent if there are none. */
  readonly openLeafPorts?: readonly string[];
  /** @internal The running nodes of other clusters with the same name. Absent if there are none. */
  readonly strays?: readonly StrayNode[];
  /** @internal The clusters of other names on this node's public subjects. Absent if there are none. */
  readonly subjectConflicts?: readonly SubjectConflict[];
  /** @internal Why the node's leaf connection cannot serve JetStream consumers. Absent if it can. */
  readonly leafProblem?: string;
  /** @internal What the node's configuration promises, and the node does not serve. Absent if nothing. */
  readonly unserved?: readonly UnservedApi[];
  /**
   * The client adds it if the node has responded only through another nats-server: the name of that server.
   * @internal
   */
  readonly seenThrough?: string;
  /** @internal Absent until the node serves. */
  readonly reception?: ReceptionStatus;
  /** @internal Absent with a single nats-server. */
  readonly nats?: NatsPathsStatus;
  /** @internal null: no backup is recorded. Absent: the node has no replica of the system shard. */
  readonly lastBackup?: LastBackup | null;
  /** @internal The usage of each bucket that has a quota. Absent if no bucket has one. */
  readonly buckets?: readonly BucketUse[];
  /** @internal */
  readonly latencies: NodeLatencies;
  /** Monotonic counters since the node started, by name. */
  readonly counters: Readonly<Record<string, number>>;
};

export type ListedLease = {
  /** The lease's name in base64. */
  readonly name: string;
  readonly revision: number;
  readonly leftMs: number;
  readonly grantedMs: number;
  readonly keyCount: number;
};

/** One page of leases. `more`: the node has further leases that did not fit. */
export type ListedLeases = {
  readonly leases: readonly ListedLease[];
  readonly more: boolean;
  /** With `more`, the position where the page ended. */
  readonly last?: LeasePosition;
};

export type LeasePosition = { readonly shard: number; readonly revision: number };

/**
 * A node's bootstrap progress. `new`: it has no data. `founding`: it has started the initial replicas, but has not seen
 * the cluster work. `established`: the cluster exists.
 */
export type FoundingState = 'new' | 'founding' | 'established';

export type FoundingResponse = {
  readonly founding: FoundingState;
  /** Null while a new node waits for the id. Absent if the cluster's map has a format without one. */
  readonly clusterId?: string | null | undefined;
  /** The feature level that the node's data directory is marked for. Release 0.6 does not send it. */
  readonly dataFormat?: number | undefined;
  /** From a node that waits at the upgrade barrier. */
  readonly members?: MapMembers;
};

/** The nodes of the map with this epoch. */
export type MapMembers = { readonly epoch: number; readonly nodes: readonly NodeId[] };

export type NodeLevel = {
  /** The highest feature level that the node supports. */
  readonly level: number;
  /** The feature level that its data directory is marked for. */
  readonly prepared: number;
};

export type ErrorBody = {
  readonly code: ErrorCode;
  readonly message: string;
  readonly happened: Happened;
  /** What does not exist: a bucket, a node or a shard. */
  readonly missing?: string;
};

export type AdminResponse =
  | ScanSnapshotAnswer
  | { readonly status: NodeStatus }
  | { readonly done: true }
  /** The replica's membership is committed. `level`: the feature level that its data directory must be marked for. */
  | { readonly member: number; readonly level: number }
  | { readonly metrics: string }
  | { readonly traffic: NodeTraffic }
  | InspectedSource
  | { readonly map: ClusterMap }
  | FoundingResponse
  | { readonly digest: DigestResponse }
  | ListedLeases
  | NodeComparisons
  | NodeLevel
  | BackupAnswer
  | RecoveryAnswer
  | { readonly error: ErrorBody };

/** The progress of a snapshot that is being sent. */
export type SentSnapshot = {
  readonly shardId: ShardId;
  readonly to: NodeId;
  readonly bytes: number;
  /** The approximate share of the snapshot that `bytes` are, from 0 to 1. Absent while it is unknown. */
  readonly part?: number;
};
