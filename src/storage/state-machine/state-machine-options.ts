/** What a store is opened with, and what it tells of itself. */
import type { Clock } from '../../base/index.js';
import type { ValueFileFigures } from '../engine/index.js';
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
  /** How many expiry hints are added before a pass looks for stale ones, at least. */
  readonly minHintsPerPass?: number;
  readonly pending?: PendingLimits;
  /** Memory of what changed lately. */
  readonly changeBytes?: number;
  /** For the orders in which buckets evict. Absent: as much as the cache. */
  readonly orderBytes?: number;
  /** For the policies by which values leave the cache. Absent: as much as the cache. */
  readonly policyBytes?: number;
  /** The engine failed to write: the node must stop. */
  readonly onFailure: (error: Error) => void;
  /** What the disk has left; absent: enough. */
  readonly freeBytes?: () => Promise<number>;
};

export type StoreStatistics = {
  readonly unwrittenEntries: number;
  readonly cachedBytes: number;
  readonly cacheHits: number;
  readonly cacheMisses: number;
  /** Of the whole engine. */
  readonly valueFiles: ValueFileFigures | undefined;
  readonly engineBatches: number;
  readonly engineMutations: number;
};
