/** The throughput of each way to use Ringraft, as a multiple of the same way in another build, and of the other systems. */
import { type Colors, table } from '../../../src/tools/terminal/index.js';
import { etcdPeerFor, type PeerName } from './peer.js';
import type { RatioEstimate } from './ratio-estimate.js';
import { type BenchmarkComparison, otherBuildPeerOf, throughputRatioOf } from './results.js';

const otherSystems: readonly PeerName[] = ['etcd', 'jetstream-sync', 'jetstream'];

export function formatRatio({ throughput, interval }: Partial<RatioEstimate> = {}): string {
  if (throughput === undefined) return '-';
  const format = (value: number): string => value.toFixed(throughput >= 10 ? 1 : 2);
  return `${format(throughput)}${interval === undefined ? '' : ` (${interval.map(format).join(' to ')})`}`;
}

export const ratioExplanation =
  'A ratio compares the throughput in neighbouring slices, or under light load the inverse of the median latency. Its 95 % confidence interval is in brackets.';

/** Returns the title and the table, or nothing if no other build took part. */
export function ratioTableOf({ meta: { systems }, workloads }: BenchmarkComparison, colors: Colors): readonly string[] {
  const competitors = systems.filter(({ name }) => otherSystems.includes(name));
  const rows = systems.flatMap(({ name, title }) => {
    const counterpart = systems.find((system) => system.name === otherBuildPeerOf(name));
    if (counterpart === undefined) return [];
    return workloads.flatMap(({ workload, results }) => {
      if (results[name] === undefined) return [];
      const ratios = [counterpart, ...competitors].map((system) =>
        throughputRatioOf(results[name], results[system.name === 'etcd' ? etcdPeerFor(name) : system.name]),
      );
      return [[title, workload, ...ratios.map((ratio) => formatRatio(ratio))]];
    });
  });
  const columns = ['SYSTEM', 'WORKLOAD', 'OTHER BUILD', ...competitors.map(({ name }) => name.toUpperCase())];
  const headers = columns.map((name, index) => ({ name, right: index > 1 }));
  const tlsNote = systems.some(({ name }) => name === 'etcd-tls') ? ' For an application, etcd has TLS.' : '';
  return rows.length === 0
    ? []
    : [`RATIOS: the throughput, divided by that of each column.${tlsNote}`, table(headers, rows, colors)];
}
