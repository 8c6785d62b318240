/** Finds all clusters of one name that have a majority. A client hears only the manager that responds first. */
import type { Clock } from '../../base/index.js';
import { type Bus, gather } from '../../protocol/transport/index.js';
import { clusterIdOf, managerSubject, noClusterId, parseEstablishedMap } from '../../protocol/wire/index.js';

/** Returns the ids of the clusters whose managers respond within `waitMs`, sorted. */
export async function discoverClusterIds(
  bus: Bus,
  clock: Clock,
  cluster: string,
  waitMs: number,
): Promise<readonly string[]> {
  const maps = await gather(bus, clock, {
    subject: managerSubject(cluster),
    payload: Buffer.from('{"op":"map"}'),
    timeoutMs: waitMs,
    joinsParts: true,
    ignoresDenial: true,
    parse: ({ payload }) => parseEstablishedMap(payload),
  });
  return [...new Set(maps.map((map) => clusterIdOf(map) ?? noClusterId))].sort();
}
