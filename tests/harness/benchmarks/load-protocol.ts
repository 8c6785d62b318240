/** The messages between the benchmark and its load processes, sent over Node's IPC channel. */
import type { PeerTarget } from './peer.js';
import type { BenchmarkWorkload, Dataset } from './workload.js';

// Node has these, but @types/node does not declare them.
declare module 'node:perf_hooks' {
  interface Histogram {
    export(): Uint8Array;
  }
  function importHistogram(bytes: Uint8Array): RecordableHistogram;
}

export type RunJob = {
  readonly workload: BenchmarkWorkload;
  readonly route: string;
  /** The operations in flight in this process alone. */
  readonly inFlight: number;
  readonly warmupSeconds: number;
  readonly seconds: number;
  readonly seed: number;
  /** New records are numbered `insertFrom`, `insertFrom + insertStep`..., so no two processes insert the same one. */
  readonly insertFrom: number;
  readonly insertStep: number;
};

export type LoadCommand =
  | { readonly type: 'connect'; readonly target: PeerTarget }
  | { readonly type: 'load'; readonly dataset: Dataset; readonly route: string }
  | { readonly type: 'read-hot-key' }
  | { readonly type: 'run'; readonly job: RunJob };

/** The counts of one load process for its measurement window. */
export type LoadCounts = {
  /** The number of operations. A batch counts once per key. */
  readonly operations: number;
  readonly seconds: number;
  /** An exported histogram. */
  readonly latencies: Uint8Array;
  /** The number of failed operations, by error code. */
  readonly errors: Readonly<Record<string, number>>;
  /** The number of reads that did not find a key that had been written. */
  readonly missed: number;
  readonly inserted: number;
  /** The increments of the hot key, also outside the window: those that have happened, and those that may have. */
  readonly increments?: { readonly acknowledged: number; readonly possible: number };
  readonly cpuSeconds: number;
  /** Event loop utilization, from 0 to 1. */
  readonly utilization: number;
};

export type LoadProcessReport =
  | { readonly type: 'connected'; readonly routes: readonly string[] }
  | { readonly type: 'window'; readonly edge: 'begins' | 'ends' }
  | { readonly type: 'progress'; readonly keys: number }
  | { readonly type: 'counted'; readonly counts: LoadCounts }
  | { readonly type: 'hot-key'; readonly value: number }
  | { readonly type: 'failed'; readonly message: string };
