/**
 * Chooses the base of an incremental backup: the newest backup of the same cluster, unless its chain is damaged, too
 * long, or has increments that outweigh the full backup.
 */
import { mapConcurrent } from '../../../base/index.js';
import { maxConcurrentReads, type Storage } from '../../backup-targets/index.js';
import { Catalog, type CatalogEntry, hasEncryptionMismatch } from '../catalog.js';
import { anotherClusterReason, isAnotherCluster } from '../cluster-identity.js';
import { isBackupId, type Manifest, totalBytesOf } from '../manifest.js';
import type { ChosenBase } from './cut-manifest.js';

/** The maximum number of incremental backups on top of a full one. A restore reads them all. */
const maxIncrements = 30;
/** Up to this total size, the increments may be larger than the full backup. */
const smallChainBytes = 64 * 1024 * 1024;
/** The number of newest backups that are considered as a base. Ids begin with the time, so they sort by age. */
const maxBaseCandidates = 8;

export type SourceCluster = Pick<Manifest, 'cluster' | 'clusterId'>;

export const noBase: ChosenBase = { base: undefined, obsoleteCuts: [], fullBecause: undefined };

/** Whether a backup's manifest is missing or unreadable. It may have been the cluster's newest finished backup. */
const hasLostManifest = ({ id, problem }: CatalogEntry): boolean =>
  isBackupId(id) && (problem?.kind === 'damaged' || problem?.kind === 'no-manifest' || problem?.kind === 'unreadable');

/**
 * Returns the cluster's newest backup that can be a base, if its chain is intact. Otherwise `fullBecause` names the
 * fault, if there is one.
 */
export async function findIntactBase(
  catalog: Catalog,
  source: SourceCluster,
): Promise<ChosenBase & { readonly base: Manifest | undefined }> {
  const candidates = await mapConcurrent(catalog.backupIds.slice(-maxBaseCandidates), maxConcurrentReads, (id) =>
    catalog.entry(id),
  );
  // A base without a cluster id may be another cluster's. The shards then do not know its cut, and copy everything.
  const isOfSourceCluster = ({ manifest }: CatalogEntry): boolean =>
    manifest?.cluster === source.cluster && manifest.cut !== undefined && !isAnotherCluster(manifest, source);
  const newest =
    candidates.findLast((backup) => isOfSourceCluster(backup) || hasLostManifest(backup)) ??
    candidates.findLast(hasEncryptionMismatch);
  if (newest === undefined) {
    const otherClusterBackup = candidates.findLast(
      ({ manifest }) => manifest?.cluster === source.cluster && isAnotherCluster(manifest, source),
    );
    return {
      base: undefined,
      obsoleteCuts: [],
      fullBecause: otherClusterBackup?.manifest && anotherClusterReason(otherClusterBackup.manifest),
    };
  }
  const obsoleteCuts = candidates
    .filter((backup) => isOfSourceCluster(backup) && backup !== newest)
    .flatMap(({ manifest }) => manifest?.cut ?? []);
  const { manifest, problem } = await catalog.checkedEntry(newest.id, 'contents-if-small');
  return { base: problem === undefined ? manifest : undefined, obsoleteCuts, fullBecause: problem?.reason };
}

export async function chooseBase(store: Storage, source: SourceCluster): Promise<ChosenBase> {
  const catalog = await Catalog.open(store);
  const chosenBase = await findIntactBase(catalog, source);
  const fullBecause = chosenBase.base && (await chainTooLongReason(catalog, chosenBase.base));
  return fullBecause === undefined ? chosenBase : { ...chosenBase, base: undefined, fullBecause };
}

/** Whether a backup can be the base of another one. */
export async function canBuildOn(store: Storage, base: Manifest): Promise<boolean> {
  const catalog = await Catalog.open(store);
  const { problem } = await catalog.checkedEntry(base.id, 'contents-if-small');
  return problem === undefined && (await chainTooLongReason(catalog, base)) === undefined;
}

async function chainTooLongReason(catalog: Catalog, base: Manifest): Promise<string | undefined> {
  const { bases = [] } = base;
  if (bases.length >= maxIncrements) return `the last full backup already has ${bases.length} increments`;
  const baseEntries = await mapConcurrent(bases, maxConcurrentReads, (id) => catalog.entry(id));
  const sizes = [base, ...baseEntries.flatMap(({ manifest }) => manifest ?? [])].map(totalBytesOf);
  const fullBytes = sizes.at(-1) ?? 0;
  const incrementalBytes = sizes.slice(0, -1).reduce((sum, bytes) => sum + bytes, 0);
  return incrementalBytes > Math.max(fullBytes, smallChainBytes)
    ? 'the increments have grown larger than the last full backup'
    : undefined;
}
