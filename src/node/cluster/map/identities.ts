/**
 * Gives the cluster and its buckets their random identities (docs/internals/recovery.md, "Lineage"). Only the
 * manager generates them, and they take effect with a change of the map, so all nodes agree on them. A cluster that was
 * bootstrapped with an id keeps it (`founding-id.ts`).
 */
import { type Random, randomId } from '../../../base/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  hasMapTrait,
  type MapChange,
  type MapLineage,
  maxRemovedIdentities,
} from '../../../protocol/wire/index.js';

type NewIdentities = MapChange['identities'];

/** Whether the level allows identities and the map has none. Buckets get theirs with the cluster, or when they are created. */
export const isMissingIdentities = (map: ClusterMap): boolean =>
  hasMapTrait(map, 'lineage') && map.lineage === undefined;

/** Generates the identities that the map lacks. Returns undefined if it lacks none. */
export function generateIdentities(map: ClusterMap, random: Random): NewIdentities {
  if (!hasMapTrait(map, 'lineage')) return undefined;
  const { lineage } = map;
  const bucketsWithoutId = map.buckets.filter(({ id }) => lineage?.buckets[id] === undefined);
  if (lineage !== undefined && bucketsWithoutId.length === 0) return undefined;
  const generateId = (): string => randomId(random).toString('hex');
  return {
    cluster: clusterIdOf(map) ?? generateId(),
    buckets: Object.fromEntries(bucketsWithoutId.map(({ id }) => [id, generateId()])),
  };
}

/** Returns the lineage after a change, with the change's new identities and a record of the buckets that it removes. */
export function lineageAfter(
  previous: MapLineage | undefined,
  { identities, buckets = [] }: MapChange,
): MapLineage | undefined {
  const cluster = previous?.cluster ?? identities?.cluster;
  if (cluster === undefined) return undefined;
  const removedIds = new Set(buckets.filter(({ isRemoved }) => isRemoved).map(({ id }) => String(id)));
  if (identities === undefined && removedIds.size === 0) return previous;
  const bucketIdentities = Object.entries({ ...previous?.buckets, ...identities?.buckets });
  const removed = bucketIdentities.filter(([id]) => removedIds.has(id)).map(([, identity]) => identity);
  return {
    cluster,
    buckets: Object.fromEntries(bucketIdentities.filter(([id]) => !removedIds.has(id))),
    removed: [...(previous?.removed ?? []), ...removed].slice(-maxRemovedIdentities),
  };
}
