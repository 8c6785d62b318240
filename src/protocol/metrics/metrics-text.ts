/** Renders node metrics in the Prometheus text format. This is the only file that imports prom-client. */
import { type Metric, Registry } from 'prom-client';
import { type LatencySnapshot, latencyBoundsMs } from '../../base/index.js';
import type { NodeStatus } from '../wire/index.js';
import { collectNodeMetrics, upHelp } from './node-metrics.js';

export const metricsContentType = Registry.PROMETHEUS_CONTENT_TYPE;

type Labels = Readonly<Record<string, string>>;
type Sample = { readonly metricName?: string; readonly labels: Labels; readonly value: number };
type Type = 'gauge' | 'counter' | 'histogram';

/** All samples of one metric name. The format requires them to be adjacent, whichever node they come from. */
class Family {
  private readonly values: Sample[] = [];

  constructor(
    readonly name: string,
    readonly help: string,
    readonly type: Type,
  ) {}

  add(labels: Labels, value: number): void {
    this.values.push({ labels, value });
  }

  /** Adds a histogram in seconds, with cumulative buckets. */
  addLatencies(labels: Labels, { counts, sumMs }: LatencySnapshot): void {
    let passed = 0;
    for (const [at, count] of counts.entries()) {
      passed += count;
      const boundMs = latencyBoundsMs[at];
      const le = boundMs === undefined ? '+Inf' : String(boundMs / 1000);
      this.values.push({ metricName: `${this.name}_bucket`, labels: { ...labels, le }, value: passed });
    }
    this.values.push({ metricName: `${this.name}_sum`, labels, value: sumMs / 1000 });
    this.values.push({ metricName: `${this.name}_count`, labels, value: passed });
  }

  /** The interface that prom-client's registry expects of a metric. */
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
export function metricsText(statuses: readonly NodeStatus[], ofCluster?: ClusterMetrics): Promise<string> {
  const families = new Map<string, Family>();
  const family = (type: Type, name: string, help: string): Family => {
    const known = families.get(name);
    if (known !== undefined) return known;
    const made = new Family(`ringraft_${name}`, help, type);
    families.set(name, made);
    return made;
  };
  for (const status of statuses) {
    const own = { node: status.nodeId, cluster: status.cluster };
    collectNodeMetrics(status, {
      gauge: (name, help, value, labels) => family('gauge', name, help).add({ ...labels, ...own }, value),
      counter: (name, help, value, labels) => family('counter', name, help).add({ ...labels, ...own }, value),
      latencies: (name, help, figures, labels) =>
        family('histogram', name, help).addLatencies({ ...labels, ...own }, figures),
    });
  }
  if (ofCluster !== undefined) {
    const { cluster, silentNodes, gauges } = ofCluster;
    for (const node of silentNodes) family('gauge', 'up', upHelp).add({ node, cluster }, 0);
    for (const { name, help, value } of gauges) family('gauge', `cluster_${name}`, help).add({ cluster }, value);
  }
  const registry = new Registry();
  for (const made of families.values()) registry.registerMetric(made as unknown as Metric);
  return registry.metrics();
}
