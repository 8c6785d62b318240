/**
 * The highest feature level that records in a node's data directory may have. The directory is marked for a level
 * before the first such record is written, so that a release without that level refuses the directory instead of misreading it.
 */
import { lowestServedLevel } from '../../../base/index.js';

export type DirectoryLevel = {
  /** The level that the directory is durably marked for. */
  readonly current: number;
  /** Resolves once the directory is marked for this level or a greater one. */
  raise(level: number): Promise<void>;
  /** The id of the cluster that the directory belongs to. It never changes once it is recorded. */
  readonly clusterId?: string | undefined;
  /** Resolves once the id is durable. Requires that the directory has no other one. */
  recordClusterId(id: string): Promise<void>;
};

/** For a node whose map, and therefore feature level, never changes. */
export const fixedDirectoryLevel: DirectoryLevel = {
  current: lowestServedLevel,
  raise: () => Promise.resolve(),
  recordClusterId: () => Promise.resolve(),
};
