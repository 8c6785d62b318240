/** The throughput of each way to use Ringraft, as a multiple of the same way in another build, and of the other systems. */
import { type Colors, table } from '../../../src/tools/terminal/index.js';
import { basePeerOf, otherBuildPeers, type PeerName } from './peer.js';
import type { BenchmarkComparison } from './results.js';
import { ratioOf } from './statistics.js';

const otherSystems: readonly PeerName[] = ['etcd', 'jetstream-sync', 'jetstream'];

/** Returns the title and the table, or nothing if no other build took part. */
export function ratioTableOf({ meta: { systems }, workloads }: BenchmarkComparison, colors: Colors): readonly string[] {
  const otherBuildSystems = systems.filter(({ name }) => name in otherBuildPeers);
  const competitors = systems.filter(({ name }) => otherSystems.includes(name));
  const rows = systems.flatMap(({ name, title }) => {
    const counterpart = otherBuildSystems.find((system) => basePeerOf(system.name) === basePeerOf(name));
    if (counterpart === undefined || counterpart.name === name) return [];
    return workloads.flatMap(({ workload, results }) => {
      const result = results[name];
      if (result === undefined) return [];
      const ratios = [counterpart, ...competitors].map((system) =>
        ratioOf(result.perSecond, results[system.name]?.perSecond ?? 0),
      );
      return [[title, workload, ...ratios.map((ratio) => ratio?.toFixed(2) ?? '-')]];
    });
  });
  const columns = ['SYSTEM', 'WORKLOAD', 'OTHER BUILD', ...competitors.map(({ name }) => name.toUpperCase())];
  const headers = columns.map((name, index) => ({ name, right: index > 1 }));
  return rows.length === 0
    ? []
    : ['RATIOS: the median throughput, divided by that of each column.', table(headers, rows, colors)];
}
