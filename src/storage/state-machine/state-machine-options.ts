/** The options and the statistics of a `StateMachine`. */
import type { Clock } from '../../base/index.js';
import type { ValueFileMetrics } from '../engine/index.js';
import type { RemovalLimits } from './changes/removal-tally.js';
import type { SessionLimits } from './sessions/sessions.js';
import type { PendingLimits } from './shards/write-pipeline.js';
import type { SnapshotFiles } from './snapshots/snapshot-files.js';

export type StateMachineOptions = {
  readonly clock: Clock;
  readonly cacheBytes: number;
  readonly files: SnapshotFiles;
  readonly sessions?: SessionLimits;
  readonly removals?: RemovalLimits;
  /** The minimum number of expiry hints that are added before a pass looks for stale ones. */
  readonly minHintsPerPass?: number;
  readonly pending?: PendingLimits;
  /** The size of the change ring. */
  readonly changeBytes?: number;
  /** The memory for the eviction orders of buckets. Defaults to the size of the cache. */
  readonly orderBytes?: number;
  /** The memory for the cache's eviction policies. Defaults to the size of the cache. */
  readonly policyBytes?: number;
  /** Called when the engine failed to write. The node must stop. */
  readonly onFailure: (error: Error) => void;
  /** Returns the free disk space. If absent, space is assumed to be unlimited. */
  readonly freeBytes?: () => Promise<number>;
};

export type StoreStatistics = {
  readonly unwrittenEntries: number;
  readonly cachedBytes: number;
  readonly cacheHits: number;
  readonly cacheMisses: number;
  /** The value file metrics of the whole engine. */
  readonly valueFiles: ValueFileMetrics | undefined;
  readonly engineBatches: number;
  readonly engineMutations: number;
};
