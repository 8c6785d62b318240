/** A workload, which is the same for every system: the operation mix, the concurrency and the keys. */
import { type KeyDistribution, numberedKey } from '../../../src/tools/load-generator/index.js';

const operationKinds = [
  'read',
  'update',
  'insert',
  'scan',
  'read-modify-write',
  'batch-put',
  'batch-get',
  'change',
  'transact',
  'transact-apart',
  'transact-hot',
  'puts-apart',
] as const;
export type BenchmarkOperationKind = (typeof operationKinds)[number];

/** A `stale` read may be served by any replica from its local state. */
export type ReadLevel = 'linearizable' | 'stale';

/** Keys `prefix/0` to `prefix/<records - 1>`, each with a value of the same length. */
export type Dataset = { readonly prefix: string; readonly records: number; readonly valueBytes: number };

export type BenchmarkWorkload = {
  /** The name that `--only` accepts. */
  readonly name: string;
  readonly family: string;
  readonly description: string;
  /** The share of each operation kind, adding up to 1. If empty, the workload measures the loading of the dataset. */
  readonly mix: readonly (readonly [kind: BenchmarkOperationKind, share: number])[];
  readonly level: ReadLevel;
  readonly keys: KeyDistribution;
  readonly inFlight: number;
  readonly dataset: Dataset;
  /** If undefined, the run's shard count is used. */
  readonly shards?: number;
  /** For `change`: the number of watchers that must receive each put. */
  readonly watchers?: number;
  /** Makes it a light load: the client pauses before each operation, nothing is warmed up, and only latency counts. */
  readonly pauseMs?: number;
};

/** The number of distinct keys in a `batch-put` or `batch-get`. */
export const keysPerBatch = 100;

/** The maximum number of items in a scan (YCSB E). */
export const maxScanKeys = 100;

/** A key on the same shard as `key`, in systems that place keys by the hash tag in braces. */
export const sameShardKey = (key: string): string => `{${key}}/2`;

/** The key that `transact-hot` increments. */
export const hotKey = 'hot-counter';

export const keyOf = ({ prefix }: Dataset, recordNumber: number): string => numberedKey(prefix, recordNumber);

export const kindsOf = ({ mix }: BenchmarkWorkload): readonly BenchmarkOperationKind[] => mix.map(([kind]) => kind);

export const isLoadWorkload = ({ mix }: BenchmarkWorkload): boolean => mix.length === 0;
