/** What a run from one seed is asked for, and what comes of it. */
import type { OperationRecord } from '../../src/harness/checker/index.js';
import type { Fault, FaultKind } from './faults.js';
import type { Preset } from './store/features.js';
import type { TransactionLoad } from './transaction-load.js';
import type { WatchLoad } from './watch-load.js';

export type RunOptions = {
  readonly kinds?: readonly FaultKind[];
  /** Instead of those the seed would draw. */
  readonly faults?: readonly Fault[];
  /** Each node has a client in its own process, which dies with it, as the one behind the public API. */
  readonly hasResidents?: boolean;
  /** Leaderless buckets beside the other one; of bare hosts there are five then, and three replicas of each shard. */
  readonly isLeaderless?: boolean;
  /** With that: another site writes the buckets as well, since the map of this epoch. */
  readonly sharedSince?: number;
  /** Watchers of a bucket of their own. */
  readonly isWatched?: boolean;
  /** The bucket has indexes: one that stays, one that comes, one that goes. */
  readonly isIndexed?: boolean;
  /** Transactions over several shards, in a bucket of their own. */
  readonly hasTransactions?: boolean;
  /** Of a cluster that manages itself: shards are split, beside watchers, transactions or leaderless buckets by turns. */
  readonly hasSplits?: boolean;
  /** Of a cluster that manages itself: values lie in value files. */
  readonly hasValueFiles?: boolean;
  /** Chooses the simulation of the whole store, with features that are on, or off, whatever the seed draws. */
  readonly preset?: Preset;
  /** Called with every line of what happens. */
  readonly onTrace?: (line: string) => void;
};

export type RunResult = {
  readonly seed: number;
  readonly failure: { readonly check: string; readonly message: string } | undefined;
  readonly faults: readonly Fault[];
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
  readonly configurations: number;
  readonly repairs: number;
  /** Of the cluster map, where the cluster manages itself. */
  readonly mapChanges: number;
  readonly splits: number;
  /** Whose space was taken back. */
  readonly valueFiles: number;
  /** Of leaderless buckets: writes that were carried out, and reads that were judged. */
  readonly leaderless: { readonly writes: number; readonly reads: number };
  readonly watches: WatchLoad['counts'];
  /** How often an index was compared with its data after an entry. */
  readonly indexChecks: number;
  readonly transactions: TransactionLoad['counts'];
  /** Of the whole store: the pairs of features that met. */
  readonly pairs?: readonly string[];
  readonly events: number;
  readonly virtualMs: number;
  readonly digest: string;
  readonly history: readonly OperationRecord[];
};
