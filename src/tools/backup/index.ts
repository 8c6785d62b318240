export { type ArchivedPoint, ContinuousArchive } from './archive.js';
export { type BackupProblem, Catalog, type CatalogEntry } from './catalog.js';
export { type BackupChain, openChain } from './chain.js';
export { type ClusterCandidate, chooseCluster, type RestoreClusterChoice } from './choose-cluster.js';
export { type BackupCluster, clustersIn, selectorOf } from './clusters.js';
export { type BackupProgress, createBackup } from './create.js';
export { type ArchiveGap, gapsIn } from './gaps.js';
export { createLevelOneBackup, hasConsistentBackups } from './level-one.js';
export { findBackup, keyCountOf, type Manifest, type MissingRange, totalBytesOf } from './manifest.js';
export { type FoundChain, findChain, findChainAt } from './moments.js';
export { refusePlaintext } from './plaintext.js';
export { pointsIn, type RestorePoint, reachablePoints } from './points.js';
export { type PruneResult, pruneBackups, type RetentionPolicy, removeCluster } from './prune.js';
export {
  type PlannedRestore,
  planRestore,
  type RestoredBucket,
  type RestoreOptions,
  restoreBackup,
} from './restore.js';
export { restoreSettings } from './settings.js';
export { type DamagedFile, verifyLayer } from './verify.js';
