/** The throughput of each way to use Ringraft, as a multiple of the same way in another build, and of the other systems. */
import { type Colors, table } from '../../../src/tools/terminal/index.js';
import { ratioOf } from './figures.js';
import { basePeerOf, otherBuildPeers, type PeerName } from './peer.js';
import type { Comparison } from './results.js';

const otherSystems: readonly PeerName[] = ['etcd', 'jetstream-sync', 'jetstream'];

/** Returns the title and the table, or nothing if no other build took part. */
export function ratioTableOf({ meta: { systems }, workloads }: Comparison, colors: Colors): readonly string[] {
  const ofOtherBuild = systems.filter(({ name }) => name in otherBuildPeers);
  const others = systems.filter(({ name }) => otherSystems.includes(name));
  const rows = systems.flatMap(({ name, title }) => {
    const before = ofOtherBuild.find((other) => basePeerOf(other.name) === basePeerOf(name));
    if (before === undefined || before.name === name) return [];
    return workloads.flatMap(({ workload, results }) => {
      const own = results[name];
      if (own === undefined) return [];
      const ratios = [before, ...others].map((other) => ratioOf(own.perSecond, results[other.name]?.perSecond ?? 0));
      return [[title, workload, ...ratios.map((ratio) => ratio?.toFixed(2) ?? '-')]];
    });
  });
  const columns = ['SYSTEM', 'WORKLOAD', 'OTHER BUILD', ...others.map(({ name }) => name.toUpperCase())];
  const heads = columns.map((name, at) => ({ name, right: at > 1 }));
  return rows.length === 0
    ? []
    : ['RATIOS: the median throughput, divided by that of each column.', table(heads, rows, colors)];
}
