/** The JSON messages with which the console describes the cluster to its pages. */
import type { BucketSummary } from './keys.js';

export type FindingSummary = { readonly severity: 'problem' | 'warning' | 'notice'; readonly text: string };

export type NodeSummary = {
  readonly id: string;
  readonly zone: string;
  /** `silent` means that the node is connected but does not respond. */
  readonly state: 'up' | 'silent' | 'down';
  /** The node runs, but cannot be reached through this nats-server. */
  readonly isHeardByPeers?: true;
  readonly condition: 'up' | 'draining' | 'drained' | 'down';
  /** The number of replicas that the node still has to hand over. */
  readonly leaving: number;
  /** Whether the node's replicas can move to other nodes. That takes a manager, a spare node and majorities. */
  readonly canBeReplaced: boolean;
  /** This field and the following ones are null if the node does not respond or does not report them. */
  readonly replicas: number | null;
  readonly leaders: number | null;
  readonly operationsPerSecond: number | null;
  readonly memoryBytes: number | null;
  readonly memoryParts: readonly (readonly [name: string, bytes: number])[];
  readonly diskFreeBytes: number | null;
  readonly version: string | null;
  readonly uptimeMs: number | null;
};

export type ShardSummary = {
  readonly id: number;
  /** The shard's range, as fractions of the ring from 0 to 1. */
  readonly start: number;
  readonly end: number;
  /** The nodes with a replica. The first is the preferred leader. */
  readonly replicas: readonly string[];
  /** Nodes that may still hold an old replica until every node in `replicas` has its own. */
  readonly leaving: readonly string[];
  readonly leader: string | null;
};

export type MoveSummary = {
  /** Shard 0 is the system shard, which stores the cluster map. */
  readonly shard: number;
  readonly from: readonly string[];
  readonly to: readonly string[];
  readonly phase: 'waiting' | 'copying' | 'swapping' | 'cleaning';
  /** The shard has no majority, so the move cannot go on. */
  readonly isBlocked: boolean;
  /** Why the move makes no progress. Absent unless it is stuck. */
  readonly stuck?: string;
  /** The progress from 0 to 1, or null if it is not known yet. */
  readonly part: number | null;
  /** Null unless a snapshot is being sent. The total is an estimate, and null while it is unknown. */
  readonly snapshot: { readonly bytes: number; readonly totalBytes: number | null } | null;
};

/** The hot keys, busiest first. */
export type HotKeysSummary = {
  readonly keys: readonly {
    /** The key in base64url, like `KeyRow.id`. */
    readonly id: string;
    readonly name: string;
    readonly bucket: string;
    /** Reads and writes per second. */
    readonly reads: number;
    readonly writes: number;
  }[];
  /** Advice on the hot spots, as sentences. */
  readonly advice: readonly string[];
};

export type RecentChange = {
  readonly atMs: number;
  readonly text: string;
  /** The node whose state has changed. */
  readonly node?: string;
  readonly isFailure?: true;
};

export type ClusterSummary = {
  readonly cluster: string;
  /** Null if no manager responds. */
  readonly manager: string | null;
  /** Whether leaders are packed or spread, and why, as in `kvctl status`. */
  readonly leaders: string;
  /** The node that is meant to lead all shards, while it does. Otherwise null. */
  readonly packedOn: string | null;
  /** The nodes that the latest sample lacks, because they did not respond or have just started. */
  readonly uncountedNodes: readonly string[];
  /** The nodes whose release counts no scans, and only some failures. */
  readonly partlyCountedNodes: readonly string[];
  /** Which nodes receive plain requests, as in `kvctl status`. */
  readonly receivers: string;
  readonly health: 'healthy' | 'degraded' | 'down';
  /** The verdict in words, as in `kvctl status`. */
  readonly sentence: string;
  readonly findings: readonly FindingSummary[];
  readonly nodes: readonly NodeSummary[];
  readonly shards: readonly ShardSummary[];
  readonly buckets: readonly BucketSummary[];
  readonly moves: readonly MoveSummary[];
  readonly waitingMoves: number;
  readonly busy: HotKeysSummary;
  /** The recent changes of the cluster map and of the nodes' states, newest first. */
  readonly lately: readonly RecentChange[];
};

/** One data point of the charts. */
export type ChartSample = {
  readonly atMs: number;
  /** Reads and writes per second, summed over all nodes. Null if unknown. */
  readonly reads: number | null;
  readonly writes: number | null;
  /** Scans, counts and finds per second. */
  readonly scans: number | null;
  /** Requests of watchers, and JetStream requests on streams and consumers, per second. */
  readonly other: number | null;
  /** Failed requests per second. A missing key or a failed condition is no failure. */
  readonly failed: number | null;
  /**
   * Attempts per second that a node did not accept, mostly because it was not the leader or was busy. Clients retry
   * these, so one request can count several times and still succeed.
   */
  readonly refused: number | null;
  /**
   * The p99 latencies measured in the nodes, or null if there were no operations. If the nodes report none, `readMs` is
   * the latency of the console's probe read.
   */
  readonly readMs: number | null;
  readonly writeMs: number | null;
};

/** The result of one poll. `failure` is the reason why the poll failed. */
export type PollResult = { readonly sample: ChartSample } & (
  | { readonly cluster: ClusterSummary; readonly failure?: never }
  | { readonly cluster?: never; readonly failure: string }
);
