/** A workload, which is the same for every system: the operation mix, the concurrency and the keys. */
import { type KeyChoice, numberedKey } from '../../../src/tools/load-generator/index.js';

export const operationKinds = [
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
  'puts-apart',
] as const;
export type OperationKind = (typeof operationKinds)[number];

/** A `stale` read may be served by any replica from its local state. */
export type ReadLevel = 'linearizable' | 'stale';

/** Keys `prefix/0` to `prefix/<records - 1>`, each with a value of the same length. */
export type Dataset = { readonly prefix: string; readonly records: number; readonly valueBytes: number };

export type Workload = {
  /** The name that `--only` accepts. */
  readonly name: string;
  readonly family: string;
  readonly describe: string;
  /** The share of each operation kind, adding up to 1. If empty, the workload measures the loading of the dataset. */
  readonly mix: readonly (readonly [kind: OperationKind, share: number])[];
  readonly level: ReadLevel;
  readonly keys: KeyChoice;
  readonly inFlight: number;
  readonly dataset: Dataset;
  /** If undefined, the run's shard count is used. */
  readonly shards?: number;
  /** For `change`: the number of watchers that must receive each put. */
  readonly watchers?: number;
};

/** The number of distinct keys in a `batch-put` or `batch-get`. */
export const batchKeys = 100;

/** The maximum number of items in a scan (YCSB E). */
export const longestScan = 100;

/** A key on the same shard as `key`, in systems that place keys by the hash tag in braces. */
export const besideOf = (key: string): string => `{${key}}/2`;

export const keyOf = ({ prefix }: Dataset, number: number): string => numberedKey(prefix, number);

export const kindsOf = ({ mix }: Workload): readonly OperationKind[] => mix.map(([kind]) => kind);

export const isLoading = ({ mix }: Workload): boolean => mix.length === 0;
