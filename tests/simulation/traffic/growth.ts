/** Finds the costs that grow with the square of a cluster. */
import { type ClusterTraffic, countTraffic, type TrafficOptions, trafficRoles } from './count-traffic.js';
import type { Count } from './counting-mesh.js';

/**
 * With k times as many other nodes, a linear cost grows k times and a quadratic one k² times. An event may take a larger
 * cluster another round of announcements, so the limit lies nearer to the square.
 */
const maxExponent = 5 / 3;
/** Smaller counts are compared as if they were this high, because a single timer or full state exchange may multiply them. */
const minCompared = { messages: 60, bytes: 20_000 };

export type SizedTraffic = { readonly nodes: number; readonly traffic: ClusterTraffic };

/** What timers of known cost may add to a count of the large cluster, by the kind of message. */
type TimerCosts = Readonly<Record<string, Partial<Count>>>;

/** Describes each count of the large cluster that is too high beside that of the small one. */
export function excessiveGrowthOf(
  small: SizedTraffic,
  large: SizedTraffic,
  timers: TimerCosts = {},
): readonly string[] {
  const factor = (large.nodes - 1) / (small.nodes - 1);
  return Object.entries(large.traffic).flatMap(([situation, traffic]) =>
    trafficRoles.flatMap((role) =>
      Object.entries(traffic[role]).flatMap(([kind, count]) =>
        (['messages', 'bytes'] as const).flatMap((unit) => {
          // The manager is one node. It may have another duty in the large cluster only.
          const before = small.traffic[situation]?.[role === 'manager' ? 'node' : role][kind]?.[unit] ?? 0;
          const limit = Math.max(before, minCompared[unit]) * factor ** maxExponent;
          if (count[unit] <= limit + (timers[kind]?.[unit] ?? 0)) return [];
          return `${situation}: the ${role}'s ${unit} (${kind}) grow from ${Math.round(before)} to ${Math.round(count[unit])}`;
        }),
      ),
    ),
  );
}

export async function findExcessiveGrowth(
  [fewNodes, manyNodes]: readonly [number, number],
  options: Omit<TrafficOptions, 'nodes'>,
  timers?: TimerCosts,
): Promise<readonly string[]> {
  const count = async (nodes: number) => ({ nodes, traffic: await countTraffic({ ...options, nodes }) });
  return excessiveGrowthOf(await count(fewNodes), await count(manyNodes), timers);
}
