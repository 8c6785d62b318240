/**
 * Takes the consistent cut for a backup or restore point, and builds its manifest: which base it builds on, and what
 * has to be copied in full.
 */
import { highest } from '../../base/index.js';
import { fetchMap, type ShownBucket, shownBucket } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { type ClusterMap, generationOf, wholeBucket } from '../../protocol/wire/index.js';
import { anotherClusterReason, checkSameCluster, identityOf, isAnotherCluster } from './cluster-identity.js';
import { type Cut, type CutParts, takeCut } from './cut.js';
import { formatVersion, fullFormatVersion, isInterim, type Manifest } from './manifest.js';
import { keptSettings } from './settings.js';

const managerMs = 10_000;
/** The maximum number of cuts taken when the list of buckets changes during a cut. */
const maxTries = 3;

export type Base = Pick<Manifest, 'id' | 'clusterId' | 'cut' | 'generation' | 'bases' | 'buckets'>;

export type ChosenBase = {
  /** Undefined for a full backup. */
  readonly base: Base | undefined;
  /** The cuts of older backups that no backup will build on once this one exists. */
  readonly over: readonly string[];
  /** Why there is no base although the storage has backups. */
  readonly fullBecause: string | undefined;
};

export type MomentParts = Omit<CutParts, 'client'> & { readonly client: RingraftClient; readonly cluster: string };
export type Moment = { readonly manifest: Omit<Manifest, 'files' | 'id'>; readonly cut: Cut };

const bucketsOf = ({ buckets }: ClusterMap) => buckets.map(wholeBucket).filter(({ isRemoved }) => !isRemoved);

/** Asks the manager, which only a cluster with a majority has. */
export const fetchSource = async ({ client, cluster }: Pick<MomentParts, 'client' | 'cluster'>) => ({
  cluster,
  ...identityOf(await fetchMap(client, managerMs)),
});

export async function takeMoment(parts: MomentParts, chosen: ChosenBase): Promise<Moment> {
  const { client, cluster } = parts;
  for (let tries = 1; ; tries++) {
    const map = await fetchMap(client, managerMs);
    const identity = identityOf(map);
    const generation = map.recovery === undefined ? undefined : generationOf(map);
    const usable = inGeneration(inCluster(chosen, map), generation);
    const cut = await takeCut({ ...parts, base: usable.base?.cut, over: usable.over });
    const after = await fetchMap(client, managerMs);
    // A bucket that was created or removed during the cut may be in some checkpoints and not in others.
    const hasOtherBuckets = JSON.stringify(bucketsOf(map)) !== JSON.stringify(bucketsOf(after));
    if (identity.clusterId !== identityOf(after).clusterId || (hasOtherBuckets && tries < maxTries)) {
      releaseCut(client, cut);
      checkSameCluster(identity, identityOf(after));
      continue;
    }
    const { takenAtMs, copies } = cut;
    const buckets = bucketsOf(map).map(shownBucket);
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
      settings: keptSettings(map.settings),
      ...builtOn(usable, cut, buckets),
    };
    return { manifest, cut };
  }
}

function inCluster(chosen: ChosenBase, map: ClusterMap): ChosenBase {
  const { base } = chosen;
  if (base === undefined || !isAnotherCluster(base, identityOf(map))) return chosen;
  return { ...chosen, base: undefined, fullBecause: anotherClusterReason(base) };
}

/**
 * Drops a base that was taken before a forced recovery, even if the shards remember its cut. Such a base may have the
 * writes of a transaction whose commit decision was lost, and the shards would report no change for those keys.
 */
function inGeneration(chosen: ChosenBase, generation: number | undefined): ChosenBase {
  const { base } = chosen;
  if (base === undefined || base.generation === generation) return chosen;
  return {
    ...chosen,
    base: undefined,
    fullBecause: `the cluster has had a forced recovery since backup ${base.id}`,
  };
}

/** Returns the manifest fields that describe the base. */
function builtOn(
  { base, fullBecause }: ChosenBase,
  { copies }: Cut,
  buckets: readonly ShownBucket[],
): Partial<Manifest> {
  if (base === undefined) return fullBecause === undefined ? {} : { fullBecause };
  const unknown = copies.filter(({ since }) => since === undefined);
  if (unknown.length === copies.length)
    return { fullBecause: `the cluster has no record of the changes since ${base.id}` };
  const arcs = unknown.map(({ arc }) => arc).sort(([one], [other]) => one - other);
  const whole = { arcs, buckets: wholeBuckets(base, buckets) };
  return { version: formatVersion, bases: [base.id, ...(base.bases ?? [])], whole };
}

/**
 * Returns the buckets to copy in full: those that the base lacks, and those that were being restored when it was taken.
 * Restored keys keep their old revisions, so they would not show up as changes.
 */
export function wholeBuckets(base: Pick<Base, 'buckets'>, buckets: readonly ShownBucket[]): readonly number[] {
  const known = new Set(base.buckets.filter(({ name }) => !isInterim(name)).map(({ id }) => id));
  return buckets.map(({ id }) => id).filter((id) => !known.has(id));
}

/** Tells the nodes to release the checkpoints of a cut. */
export function releaseCut(client: RingraftClient, { name: cut, copies }: Cut): void {
  for (const node of new Set(copies.map(({ nodeId }) => nodeId))) {
    client.askForBackup(node, { op: 'letGo', cut }).catch(() => {});
  }
}
