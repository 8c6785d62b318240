export { Archive, type ArchivedPoint } from './archive.js';
export { type Chain, openChain } from './chain.js';
export { type BackupProgress, createBackup } from './create.js';
export { type Gap, gapsIn } from './gaps.js';
export { createLevelOneBackup, hasOrdinaryBackups } from './level-one.js';
export {
  bytesIn,
  findBackup,
  type KnownBackup,
  keysIn,
  listBackups,
  type Manifest,
  type MissingRange,
} from './manifest.js';
export { findChain, findMoment } from './moments.js';
export { type Point, pointsIn } from './points.js';
export { type Keeping, pruneBackups } from './prune.js';
export { type Restored, type RestoreOptions, restoreBackup } from './restore.js';
export { restoreSettings } from './settings.js';
export { verifyLayer, type WrongFile } from './verify.js';
