/**
 * Chooses the base of an incremental backup: the newest backup of the same cluster, unless its chain is damaged, too
 * long, or has increments that outweigh the full backup.
 */
import type { Storage } from '../backup-targets/index.js';
import { Catalog, isUnderAnotherKey, type KnownBackup } from './catalog.js';
import { anotherClusterReason, isAnotherCluster } from './cluster-identity.js';
import { inOrder } from './in-order.js';
import { bytesIn, isId, type Manifest } from './manifest.js';
import type { ChosenBase } from './moment.js';

/** The maximum number of incremental backups on top of a full one. A restore reads them all. */
export const maxIncrements = 30;
/** Up to this total size, the increments may be larger than the full backup. */
const smallBytes = 64 * 1024 * 1024;
/** The number of newest backups that are considered as a base. Ids begin with the time, so they sort by age. */
const maxCandidates = 8;

export type SourceCluster = Pick<Manifest, 'cluster' | 'clusterId'>;

export const noBase: ChosenBase = { base: undefined, over: [], fullBecause: undefined };

/** Whether a backup's manifest is missing or unreadable. It may have been the cluster's newest finished backup. */
const isLost = ({ id, fault }: KnownBackup): boolean =>
  isId(id) && (fault?.kind === 'damaged' || fault?.kind === 'no-manifest' || fault?.kind === 'unreadable');

/**
 * Returns the cluster's newest backup that can be a base, if its chain is intact. Otherwise `fullBecause` names the
 * fault, if there is one.
 */
export async function findSoundBase(
  catalog: Catalog,
  source: SourceCluster,
): Promise<ChosenBase & { readonly base: Manifest | undefined }> {
  const known = await inOrder(catalog.ids.slice(-maxCandidates), (id) => catalog.entry(id));
  // A base without a cluster id may be another cluster's. The shards then do not know its cut, and copy everything.
  const isOurs = ({ manifest }: KnownBackup): boolean =>
    manifest?.cluster === source.cluster && manifest.cut !== undefined && !isAnotherCluster(manifest, source);
  const newest = known.findLast((one) => isOurs(one) || isLost(one)) ?? known.findLast(isUnderAnotherKey);
  if (newest === undefined) {
    const other = known.findLast(
      ({ manifest }) => manifest?.cluster === source.cluster && isAnotherCluster(manifest, source),
    );
    return { base: undefined, over: [], fullBecause: other?.manifest && anotherClusterReason(other.manifest) };
  }
  const over = known.filter((one) => isOurs(one) && one !== newest).flatMap(({ manifest }) => manifest?.cut ?? []);
  const { manifest, fault } = await catalog.checked(newest.id, 'contents-if-small');
  return { base: fault === undefined ? manifest : undefined, over, fullBecause: fault?.reason };
}

export async function chooseBase(store: Storage, source: SourceCluster): Promise<ChosenBase> {
  const catalog = await Catalog.open(store);
  const found = await findSoundBase(catalog, source);
  const fullBecause = found.base && (await whyTooLong(catalog, found.base));
  return fullBecause === undefined ? found : { ...found, base: undefined, fullBecause };
}

/** Whether a backup can be the base of another one. */
export async function canBuildOn(store: Storage, base: Manifest): Promise<boolean> {
  const catalog = await Catalog.open(store);
  const { fault } = await catalog.checked(base.id, 'contents-if-small');
  return fault === undefined && (await whyTooLong(catalog, base)) === undefined;
}

async function whyTooLong(catalog: Catalog, base: Manifest): Promise<string | undefined> {
  const { bases = [] } = base;
  if (bases.length >= maxIncrements) return `the last full backup already has ${bases.length} increments`;
  const older = await inOrder(bases, (id) => catalog.entry(id));
  const sizes = [base, ...older.flatMap(({ manifest }) => manifest ?? [])].map(bytesIn);
  const full = sizes.at(-1) ?? 0;
  const increments = sizes.slice(0, -1).reduce((sum, bytes) => sum + bytes, 0);
  return increments > Math.max(full, smallBytes)
    ? 'the increments have grown larger than the last full backup'
    : undefined;
}
