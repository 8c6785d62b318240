/** Finds the costs that grow with the square of a cluster. */
import { type ClusterTraffic, countTraffic, type TrafficOptions, trafficRoles } from './count-traffic.js';

/**
 * With k times as many other nodes, a linear cost grows k times and a quadratic one k² times. An event may take a larger
 * cluster another round of announcements, so the limit lies nearer to the square.
 */
const maxExponent = 5 / 3;
/** Smaller counts are compared as if they were this high, because a single timer or full state exchange may multiply them. */
const minCompared = { messages: 60, bytes: 20_000 };

export type SizedTraffic = { readonly nodes: number; readonly traffic: ClusterTraffic };

const maxMapBytesPerShard = 200;

/**
 * What timers cost a node, by kind and unit: the manager asks each node for its feature level and fetches a map, and a few
 * nodes exchange clock readings with all others. These timers fire seconds apart, so they may fall into the counted time of
 * the large cluster alone.
 */
const timerCostsOf = (nodes: number, shards: number): Readonly<Record<string, number>> => ({
  'admin messages': 2 * nodes,
  'copies messages': 4 * nodes,
  'map bytes': maxMapBytesPerShard * shards,
});

/** Describes each count of the large cluster that is too high beside that of the small one. */
export function excessiveGrowthOf(small: SizedTraffic, large: SizedTraffic, shards: number): readonly string[] {
  const timerCosts = timerCostsOf(large.nodes, shards);
  const factor = (large.nodes - 1) / (small.nodes - 1);
  return Object.entries(large.traffic).flatMap(([situation, traffic]) =>
    trafficRoles.flatMap((role) =>
      Object.entries(traffic[role]).flatMap(([kind, count]) =>
        (['messages', 'bytes'] as const).flatMap((unit) => {
          // The manager is one node. It may have another duty in the large cluster only.
          const before = small.traffic[situation]?.[role === 'manager' ? 'node' : role][kind]?.[unit] ?? 0;
          // A server both reads and writes each message.
          const allowance = (timerCosts[`${kind} ${unit}`] ?? 0) * (role === 'server' ? 2 : 1);
          if (count[unit] - allowance <= Math.max(before, minCompared[unit]) * factor ** maxExponent) return [];
          return `${situation}: the ${role}'s ${unit} (${kind}) grow from ${Math.round(before)} to ${Math.round(count[unit])}`;
        }),
      ),
    ),
  );
}

export async function findExcessiveGrowth(
  [fewNodes, manyNodes]: readonly [number, number],
  options: Omit<TrafficOptions, 'nodes'>,
): Promise<readonly string[]> {
  const count = async (nodes: number) => ({ nodes, traffic: await countTraffic({ ...options, nodes }) });
  return excessiveGrowthOf(await count(fewNodes), await count(manyNodes), options.shards);
}
