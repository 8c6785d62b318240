/**
 * Takes the consistent cut for a backup or restore point, and builds its manifest: which base it builds on, and what
 * has to be copied in full.
 */
import { highest } from '../../../base/index.js';
import type { ClusterClient } from '../../../protocol/calls/index.js';
import { type ClusterMap, generationOf, normalizeBucket } from '../../../protocol/wire/index.js';
import { fetchMap, type ShownBucket, toBucketDescription } from '../../../router/admin-tasks/index.js';
import { anotherClusterReason, checkSameCluster, identityOf, isAnotherCluster } from '../cluster-identity.js';
import { formatVersion, fullFormatVersion, isTemporaryBucket, type Manifest } from '../manifest.js';
import { settingsForBackup } from '../settings.js';
import { type BackupCut, type CutDeps, takeCut } from './cut.js';

const managerTimeoutMs = 10_000;
/** The maximum number of cuts taken when the list of buckets changes during a cut. */
const maxCutAttempts = 3;

export type BaseManifest = Pick<Manifest, 'id' | 'clusterId' | 'cut' | 'generation' | 'bases' | 'buckets'>;

export type ChosenBase = {
  /** Undefined for a full backup. */
  readonly base: BaseManifest | undefined;
  /** The cuts of older backups that no backup will build on once this one exists. */
  readonly obsoleteCuts: readonly string[];
  /** Why there is no base although the storage has backups. */
  readonly fullBecause: string | undefined;
};

export type ManifestCutDeps = Omit<CutDeps, 'client'> & { readonly client: ClusterClient; readonly cluster: string };
export type CutWithManifest = { readonly manifest: Omit<Manifest, 'files' | 'id'>; readonly cut: BackupCut };

const liveBucketsOf = ({ buckets }: ClusterMap) => buckets.map(normalizeBucket).filter(({ isRemoved }) => !isRemoved);

/** Asks the manager, which only a cluster with a majority has. */
export const fetchSourceCluster = async ({ client, cluster }: Pick<ManifestCutDeps, 'client' | 'cluster'>) => ({
  cluster,
  ...identityOf(await fetchMap(client, managerTimeoutMs)),
});

export async function takeCutWithManifest(deps: ManifestCutDeps, chosenBase: ChosenBase): Promise<CutWithManifest> {
  const { client, cluster } = deps;
  for (let tries = 1; ; tries++) {
    const map = await fetchMap(client, managerTimeoutMs);
    const identity = identityOf(map);
    const generation = map.recovery === undefined ? undefined : generationOf(map);
    const usableBase = dropBaseOfOtherGeneration(dropBaseOfOtherCluster(chosenBase, map), generation);
    const cut = await takeCut({ ...deps, base: usableBase.base?.cut, obsoleteCuts: usableBase.obsoleteCuts });
    const mapAfterCut = await fetchMap(client, managerTimeoutMs);
    // A bucket that was created or removed during the cut may be in some checkpoints and not in others.
    const haveBucketsChanged = JSON.stringify(liveBucketsOf(map)) !== JSON.stringify(liveBucketsOf(mapAfterCut));
    if (identity.clusterId !== identityOf(mapAfterCut).clusterId || (haveBucketsChanged && tries < maxCutAttempts)) {
      releaseCut(client, cut);
      checkSameCluster(identity, identityOf(mapAfterCut));
      continue;
    }
    const { takenAtMs, copies } = cut;
    const buckets = liveBucketsOf(map).map(toBucketDescription);
    const manifest = {
      format: 'ringraft-backup' as const,
      version: fullFormatVersion,
      cluster,
      ...identity,
      cut: cut.name,
      ...(generation !== undefined && { generation }),
      takenAtMs,
      shards: copies.length,
      revision: highest(copies.map(({ revision }) => revision)) + 1,
      buckets,
      settings: settingsForBackup(map.settings),
      ...baseFieldsOf(usableBase, cut, buckets),
    };
    return { manifest, cut };
  }
}

function dropBaseOfOtherCluster(chosenBase: ChosenBase, map: ClusterMap): ChosenBase {
  const { base } = chosenBase;
  if (base === undefined || !isAnotherCluster(base, identityOf(map))) return chosenBase;
  return { ...chosenBase, base: undefined, fullBecause: anotherClusterReason(base) };
}

/**
 * Drops a base that was taken before a forced recovery, even if the shards remember its cut. Such a base may have the
 * writes of a transaction whose commit decision was lost, and the shards would report no change for those keys.
 */
function dropBaseOfOtherGeneration(chosenBase: ChosenBase, generation: number | undefined): ChosenBase {
  const { base } = chosenBase;
  if (base === undefined || base.generation === generation) return chosenBase;
  return {
    ...chosenBase,
    base: undefined,
    fullBecause: `the cluster has had a forced recovery since backup ${base.id}`,
  };
}

/** Returns the manifest fields that describe the base. */
function baseFieldsOf(
  { base, fullBecause }: ChosenBase,
  { copies }: BackupCut,
  buckets: readonly ShownBucket[],
): Partial<Manifest> {
  if (base === undefined) return fullBecause === undefined ? {} : { fullBecause };
  const fullCopyCheckpoints = copies.filter(({ since }) => since === undefined);
  if (fullCopyCheckpoints.length === copies.length)
    return { fullBecause: `the cluster has no record of the changes since ${base.id}` };
  const arcs = fullCopyCheckpoints.map(({ arc }) => arc).sort(([a], [b]) => a - b);
  const whole = { arcs, buckets: bucketsToCopyInFull(base, buckets) };
  return { version: formatVersion, bases: [base.id, ...(base.bases ?? [])], whole };
}

/**
 * Returns the buckets to copy in full: those that the base lacks, and those that were being restored when it was taken.
 * Restored keys keep their old revisions, so they would not show up as changes.
 */
export function bucketsToCopyInFull(
  base: Pick<BaseManifest, 'buckets'>,
  buckets: readonly ShownBucket[],
): readonly number[] {
  const baseBucketIds = new Set(base.buckets.filter(({ name }) => !isTemporaryBucket(name)).map(({ id }) => id));
  return buckets.map(({ id }) => id).filter((id) => !baseBucketIds.has(id));
}

/** Tells the nodes to release the checkpoints of a cut. */
export function releaseCut(client: ClusterClient, { name: cut, copies }: BackupCut): void {
  for (const node of new Set(copies.map(({ nodeId }) => nodeId))) {
    client.admin.askForBackup(node, { op: 'letGo', cut }).catch(() => {});
  }
}
