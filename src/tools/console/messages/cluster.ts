/** What the console tells its pages of a cluster, as JSON. */
import type { BucketNews } from './keys.js';

export type Finding = { readonly severity: 'problem' | 'warning' | 'notice'; readonly text: string };

export type NodeNews = {
  readonly id: string;
  readonly zone: string;
  /** `silent`: it is there and does not answer. */
  readonly state: 'up' | 'silent' | 'down';
  readonly condition: 'up' | 'draining' | 'drained' | 'down';
  /** Replicas that it is still to hand over. */
  readonly leaving: number;
  /** From here on null while it does not answer, or where it does not tell. */
  readonly replicas: number | null;
  readonly leaders: number | null;
  readonly operationsPerSecond: number | null;
  readonly memoryBytes: number | null;
  readonly diskFreeBytes: number | null;
  readonly version: string | null;
  readonly uptimeMs: number | null;
};

export type ShardNews = {
  readonly id: number;
  /** Its part of the ring, which is 1 long. */
  readonly start: number;
  readonly end: number;
  /** The first one should lead. */
  readonly replicas: readonly string[];
  /** Nodes that may hold a replica still, until all of those have theirs. */
  readonly leaving: readonly string[];
  readonly leader: string | null;
};

export type MoveNews = {
  /** 0: the shard that keeps the cluster map. */
  readonly shard: number;
  readonly from: readonly string[];
  readonly to: readonly string[];
  readonly phase: 'waiting' | 'copying' | 'swapping' | 'cleaning';
  /** 0 to 1; null: not known yet. */
  readonly part: number | null;
};

/** Keys that are asked for most, the busiest first. */
export type BusyNews = {
  readonly keys: readonly {
    /** As in a `KeyRow`. */
    readonly id: string;
    readonly name: string;
    readonly bucket: string;
    /** A second. */
    readonly reads: number;
    readonly writes: number;
  }[];
  /** What helps, in sentences. */
  readonly advice: readonly string[];
};

export type ClusterNews = {
  readonly cluster: string;
  /** null: none answers. */
  readonly manager: string | null;
  readonly isWell: boolean;
  /** How it is, in a sentence. */
  readonly sentence: string;
  readonly findings: readonly Finding[];
  readonly nodes: readonly NodeNews[];
  readonly shards: readonly ShardNews[];
  readonly buckets: readonly BucketNews[];
  readonly moves: readonly MoveNews[];
  readonly waitingMoves: number;
  readonly busy: BusyNews;
  /** What changed in the cluster map, the newest first. */
  readonly lately: readonly { readonly atMs: number; readonly text: string }[];
};

/** What the charts are drawn from. */
export type Sample = {
  readonly atMs: number;
  /** A second, over all nodes; null: not known. */
  readonly reads: number | null;
  readonly writes: number | null;
  /** 99 of 100 took no longer, in the nodes. Where these do not tell: how long one read took from here. null: there were none. */
  readonly readMs: number | null;
  readonly writeMs: number | null;
};

/** `failure`: why nothing was seen. */
export type Look = { readonly sample: Sample } & (
  | { readonly cluster: ClusterNews; readonly failure?: never }
  | { readonly cluster?: never; readonly failure: string }
);
