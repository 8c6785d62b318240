/** The options and the result of one seeded run. */
import type { OperationRecord } from '../../src/tools/linearizability/index.js';
import type { FeaturePreset } from './store/features.js';
import type { zeroTransactionCounts } from './workloads/transaction-load.js';
import type { zeroWatchCounts } from './workloads/watch-load.js';
import type { FaultKind, SimFault } from './world/faults/faults.js';

export type SimRunOptions = {
  readonly kinds?: readonly FaultKind[];
  /** Draws the maximum number of faults, from all of `kinds` instead of a random subset. */
  readonly isDense?: boolean;
  /** Keeps the seed's settings and faults, and varies what is drawn during the run, such as latencies. The default is 0. */
  readonly variant?: number;
  /** Replaces the faults that the seed would draw. */
  readonly faults?: readonly SimFault[];
  /** Gives each node an in-process client that dies with it, like the one behind the public API. */
  readonly hasResidents?: boolean;
  /** Adds leaderless buckets. A run of bare hosts then has five nodes and three replicas per shard. */
  readonly isLeaderless?: boolean;
  /** With `isLeaderless`: another site has also written the buckets since this map epoch. */
  readonly sharedSince?: number;
  /** Adds watchers, on a separate bucket. */
  readonly isWatched?: boolean;
  /** Adds three indexes to the bucket: one stays, one is created and one is dropped. */
  readonly isIndexed?: boolean;
  /** Adds cross-shard transactions, in a separate bucket. */
  readonly hasTransactions?: boolean;
  /** For a self-managed cluster: splits shards, with watchers, transactions or leaderless buckets in turn. */
  readonly hasSplits?: boolean;
  /** For a self-managed cluster: stores values in value files. */
  readonly hasValueFiles?: boolean;
  /** Selects the whole-store simulation, with features forced on or off whatever the seed draws. */
  readonly preset?: FeaturePreset;
  /** Called with every trace line. */
  readonly onTrace?: (line: string) => void;
};

export type SimRunFailure = { readonly check: string; readonly message: string };

/** What a run has exercised. */
export type SimRunCounts = {
  readonly injected: Readonly<Record<string, number>>;
  readonly operations: {
    readonly ok: number;
    readonly refused: number;
    readonly failed: number;
    readonly unknown: number;
    readonly proven: number;
    readonly aged: number;
  };
  readonly checked: number;
  readonly elections: number;
  readonly snapshots: number;
  /** The entries that leaders read back from disk for the receivers of snapshots. */
  readonly entriesReadBack: number;
  readonly configurations: number;
  readonly repairs: number;
  /** The number of cluster map changes, in a self-managed cluster. */
  readonly mapChanges: number;
  readonly splits: number;
  /** The number of value files whose space was reclaimed. */
  readonly valueFiles: number;
  /** The executed writes and checked reads of leaderless buckets. */
  readonly leaderless: { readonly writes: number; readonly reads: number };
  readonly watches: typeof zeroWatchCounts;
  /** How often an index was compared with its data after an entry. */
  readonly indexChecks: number;
  readonly transactions: typeof zeroTransactionCounts;
  /** For the whole-store simulation: the pairs of features that interacted. */
  readonly pairs?: readonly string[];
};

export type SimRunResult = SimRunCounts & {
  readonly seed: number;
  readonly failure: SimRunFailure | undefined;
  readonly faults: readonly SimFault[];
  readonly events: number;
  readonly virtualMs: number;
  readonly digest: string;
  readonly history: readonly OperationRecord[];
};
