/** Point-in-time backups of all shards, and restores. */
export { type ArchivedPoint, ContinuousArchive } from './archive/continuous-archive.js';
export { gapsIn } from './archive/gaps.js';
export { pointsIn, type RestorePoint, reachablePoints } from './archive/restore-points.js';
export { type BackupProblem, Catalog, type CatalogEntry } from './catalog.js';
export { type BackupChain, openChain } from './chain.js';
export { type BackupCluster, clustersIn, selectorOf } from './clusters.js';
export { type BackupProgress, createBackup } from './create/create.js';
export { createLevelOneBackup, hasConsistentBackups } from './create/level-one.js';
export { refuseAccidentalPlaintext } from './create/plaintext-guard.js';
export { payloadNeededToRestore } from './create/restore-payload.js';
export { findBackup, keyCountOf, type Manifest, type MissingRange, totalBytesOf } from './manifest.js';
export { type PruneResult, pruneBackups, type RetentionPolicy, removeCluster } from './prune.js';
export { type ClusterCandidate, chooseCluster, type RestoreClusterChoice } from './restore/choose-cluster.js';
export { type FoundChain, findChain, findChainAt } from './restore/find-chain.js';
export {
  type PlannedRestore,
  planRestore,
  type RestoredBucket,
  type RestoreOptions,
  restoreBackup,
} from './restore/restore.js';
export { restoreSettings } from './settings.js';
export { type DamagedFile, verifyLayer } from './verify.js';
