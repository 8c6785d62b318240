/**
 * Gives the cluster and its buckets their random identities (docs/internals/architecture.md, "Lineage"). Only the
 * manager generates them, and they take effect with a change of the map, so all nodes agree on them. A cluster that was
 * bootstrapped with an id keeps it (`founding-id.ts`).
 */
import { type Random, randomId, supports } from '../../base/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  levelOf,
  type MapChange,
  type MapLineage,
  maxRemovedIdentities,
} from '../../protocol/wire/index.js';

type Drawn = MapChange['identities'];

/** Whether the level allows identities and the map has none. Buckets get theirs with the cluster, or when they are created. */
export const lacksIdentities = (map: ClusterMap): boolean =>
  supports(levelOf(map), 'lineage') && map.lineage === undefined;

/** Generates the identities that the map lacks. Returns undefined if it lacks none. */
export function drawIdentities(map: ClusterMap, random: Random): Drawn {
  if (!supports(levelOf(map), 'lineage')) return undefined;
  const { lineage } = map;
  const lacking = map.buckets.filter(({ id }) => lineage?.buckets[id] === undefined);
  if (lineage !== undefined && lacking.length === 0) return undefined;
  const draw = (): string => randomId(random).toString('hex');
  return { cluster: clusterIdOf(map) ?? draw(), buckets: Object.fromEntries(lacking.map(({ id }) => [id, draw()])) };
}

/** Returns the lineage after a change, with the change's new identities and a record of the buckets that it removes. */
export function lineageAfter(
  known: MapLineage | undefined,
  { identities, buckets = [] }: MapChange,
): MapLineage | undefined {
  const cluster = known?.cluster ?? identities?.cluster;
  if (cluster === undefined) return undefined;
  const gone = new Set(buckets.filter(({ isRemoved }) => isRemoved).map(({ id }) => String(id)));
  if (identities === undefined && gone.size === 0) return known;
  const all = Object.entries({ ...known?.buckets, ...identities?.buckets });
  const removed = all.filter(([id]) => gone.has(id)).map(([, identity]) => identity);
  return {
    cluster,
    buckets: Object.fromEntries(all.filter(([id]) => !gone.has(id))),
    removed: [...(known?.removed ?? []), ...removed].slice(-maxRemovedIdentities),
  };
}
