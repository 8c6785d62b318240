/** Renders node metrics in the Prometheus text format. This is the only file that imports Prometheus's client library. */
import type { Metric } from '@prometheus-io/client';
// The package's index also loads every collector, and opens a channel between threads.
import Registry from '@prometheus-io/client/lib/registry.js';
import { type LatencySnapshot, latencyBoundsMs } from '../../base/index.js';
import type { NodeStatus } from '../wire/index.js';
import { collectNodeMetrics, upMetricHelp } from './node-metrics.js';

export const metricsContentType = Registry.PROMETHEUS_CONTENT_TYPE;

type Labels = Readonly<Record<string, string>>;
type Sample = { readonly metricName?: string; readonly labels: Labels; readonly value: number };
type MetricType = 'gauge' | 'counter' | 'histogram';

/** All samples of one metric name. The format requires them to be adjacent, whichever node they come from. */
class MetricFamily {
  private readonly values: Sample[] = [];

  constructor(
    readonly name: string,
    readonly help: string,
    readonly type: MetricType,
  ) {}

  add(labels: Labels, value: number): void {
    this.values.push({ labels, value });
  }

  /** Adds a histogram in seconds, with cumulative buckets. */
  addLatencies(labels: Labels, { counts, sumMs }: LatencySnapshot): void {
    let cumulativeCount = 0;
    for (const [index, count] of counts.entries()) {
      cumulativeCount += count;
      const boundMs = latencyBoundsMs[index];
      const le = boundMs === undefined ? '+Inf' : String(boundMs / 1000);
      this.values.push({ metricName: `${this.name}_bucket`, labels: { ...labels, le }, value: cumulativeCount });
    }
    this.values.push({ metricName: `${this.name}_sum`, labels, value: sumMs / 1000 });
    this.values.push({ metricName: `${this.name}_count`, labels, value: cumulativeCount });
  }

  /** The interface that the library's registry expects of a metric. */
  async get() {
    const { name, help, type, values } = this;
    return { name, help, type, values, aggregator: 'sum' as const };
  }
}

/** Cluster-wide metrics, which no single node reports. */
export type ClusterMetrics = {
  readonly cluster: string;
  /** The cluster members that did not respond. */
  readonly silentNodes: readonly string[];
  /** Each `name` is prefixed with `ringraft_cluster_`. */
  readonly gauges: readonly { readonly name: string; readonly help: string; readonly value: number }[];
};

/** One scrape. Every sample of a node has the labels `node` and `cluster`. */
export function metricsText(statuses: readonly NodeStatus[], clusterMetrics?: ClusterMetrics): Promise<string> {
  const families = new Map<string, MetricFamily>();
  const familyFor = (type: MetricType, name: string, help: string): MetricFamily => {
    const existingFamily = families.get(name);
    if (existingFamily !== undefined) return existingFamily;
    const metricFamily = new MetricFamily(`ringraft_${name}`, help, type);
    families.set(name, metricFamily);
    return metricFamily;
  };
  for (const status of statuses) {
    const nodeLabels = { node: status.nodeId, cluster: status.cluster };
    collectNodeMetrics(status, {
      gauge: (name, help, value, labels) => familyFor('gauge', name, help).add({ ...labels, ...nodeLabels }, value),
      counter: (name, help, value, labels) => familyFor('counter', name, help).add({ ...labels, ...nodeLabels }, value),
      latencies: (name, help, histogram, labels) =>
        familyFor('histogram', name, help).addLatencies({ ...labels, ...nodeLabels }, histogram),
    });
  }
  if (clusterMetrics !== undefined) {
    const { cluster, silentNodes, gauges } = clusterMetrics;
    for (const node of silentNodes) familyFor('gauge', 'up', upMetricHelp).add({ node, cluster }, 0);
    for (const { name, help, value } of gauges) familyFor('gauge', `cluster_${name}`, help).add({ cluster }, value);
  }
  const registry = new Registry();
  for (const metricFamily of families.values()) registry.registerMetric(metricFamily as unknown as Metric);
  return registry.metrics();
}
