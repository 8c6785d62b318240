/** Scaling advice: how many nodes the load needs, and why. All nodes count equally, whatever their weights. Pure. */
import { highest } from '../../base/index.js';
import { formatCount, formatShortList, pluralize } from '../../base/text/index.js';
import type { ClusterView, LoadView, NodeLoad, NodeView } from '../../protocol/wire/index.js';

/** The target load of one node. At least one of the two is given. */
export type LoadTargets = { readonly processorShare?: number; readonly operationsPerSecond?: number };

export type AutoscaleObservation = {
  readonly view: ClusterView;
  readonly shards: number;
  readonly replication: number;
};

export type ScalingAdvice = {
  /** The number of nodes that are up. */
  readonly nodes: number;
  readonly wantedNodes: number;
  /** Never less than the current number of shards. */
  readonly wantedShards: number;
  /** Human-readable reasons for `wantedNodes`. */
  readonly reasons: readonly string[];
  /** Hints about problems that adding nodes does not solve. */
  readonly hints: readonly string[];
};

/**
 * Hysteresis: scaling in is advised only if the remaining nodes would stay below this fraction of the target. Otherwise
 * the next rise in load would reverse it.
 */
const scaleInThreshold = 0.8;
/** With fewer shards per node, leaders cannot be spread evenly. */
const minShardsPerNode = 4;

type LoadMetric = {
  readonly target: number;
  readonly valueIn: (load: NodeLoad) => number;
  readonly format: (value: number) => string;
};

function metricsOf({ processorShare, operationsPerSecond }: LoadTargets): readonly LoadMetric[] {
  const processorMetric: Omit<LoadMetric, 'target'> = {
    valueIn: (load) => load.processorShare,
    format: (value) => `${Math.round(100 * value)} % of a core`,
  };
  const operationsMetric: Omit<LoadMetric, 'target'> = {
    valueIn: (load) => load.operationsPerSecond,
    format: (value) => `${formatCount(value)} operations per second`,
  };
  return [
    ...(processorShare === undefined ? [] : [{ ...processorMetric, target: processorShare }]),
    ...(operationsPerSecond === undefined ? [] : [{ ...operationsMetric, target: operationsPerSecond }]),
  ];
}

export const upNodes = ({ nodes }: ClusterView): readonly NodeView[] =>
  nodes.filter(({ condition }) => condition === 'up');

const totalLoadOf = ({ nodes }: LoadView, { valueIn }: LoadMetric): number =>
  nodes.reduce((sum, node) => sum + valueIn(node), 0);

const exceedsTarget = (load: NodeLoad, metrics: readonly LoadMetric[]): boolean =>
  metrics.some(({ valueIn, target }) => valueIn(load) > target);

/** Returns why no node should be removed however low the load is, or undefined. */
export function scaleInBlocker(view: ClusterView): string | undefined {
  const activeNodes = upNodes(view);
  const unresponsiveNodes = activeNodes.filter(({ liveness }) => liveness !== 'alive').map(({ id }) => id);
  if (unresponsiveNodes.length > 0)
    return `no node should be removed while some do not respond: ${formatShortList(unresponsiveNodes)}`;
  const diskFullNodes = activeNodes.filter(({ facts }) => facts?.diskRoom !== undefined).map(({ id }) => id);
  return diskFullNodes.length > 0
    ? `no node should be removed while disks are nearly full: ${formatShortList(diskFullNodes)}`
    : undefined;
}

function desiredNodesForLoad(
  observation: AutoscaleObservation,
  load: LoadView,
  metrics: readonly LoadMetric[],
): Pick<ScalingAdvice, 'wantedNodes' | 'reasons'> {
  const { view, replication } = observation;
  const nodes = upNodes(view).length;
  const nodesNeededAt = (utilization: number): number =>
    highest(metrics.map((metric) => Math.ceil(totalLoadOf(load, metric) / (utilization * metric.target))));
  const loadSummaries = metrics.map((metric) => {
    const { format, target } = metric;
    return `the total load is ${format(totalLoadOf(load, metric))}; the target per node is ${format(target)}`;
  });
  const recommend = (wantedNodes: number, ...reasons: readonly string[]) => ({
    wantedNodes,
    reasons: [...loadSummaries, ...reasons],
  });
  const replicationReason = `replication factor ${replication} requires at least ${pluralize(replication, 'node')}`;
  if (nodesNeededAt(1) >= Math.max(nodes, replication)) return recommend(nodesNeededAt(1));
  if (nodes <= replication) return recommend(replication, replicationReason);
  if (nodesNeededAt(scaleInThreshold) >= nodes)
    return recommend(nodes, `fewer nodes would exceed ${100 * scaleInThreshold} % of the target`);
  const overloadedNodes = load.nodes.filter((node) => exceedsTarget(node, metrics)).map(({ node }) => node);
  if (overloadedNodes.length > 0)
    return recommend(
      nodes,
      `no node should be removed while some exceed the target: ${formatShortList(overloadedNodes)}`,
    );
  const blocker = scaleInBlocker(view);
  if (blocker !== undefined) return recommend(nodes, blocker);
  return nodesNeededAt(scaleInThreshold) < replication
    ? recommend(replication, replicationReason)
    : recommend(nodesNeededAt(scaleInThreshold));
}

/** Returns hints for hot shards, each of which alone exceeds a node's target. */
function hotShardHints(load: LoadView, metrics: readonly LoadMetric[]): readonly string[] {
  const operations = load.nodes.reduce((sum, node) => sum + node.operationsPerSecond, 0);
  const exceedsNodeTarget = (rate: number): boolean =>
    operations > 0 && metrics.some((metric) => (rate / operations) * totalLoadOf(load, metric) > metric.target);
  return load.shards
    .filter(({ operationsPerSecond }) => exceedsNodeTarget(operationsPerSecond))
    .map(({ shardId, operationsPerSecond, hottestShare }) =>
      exceedsNodeTarget(operationsPerSecond * hottestShare)
        ? `one key or hash tag of shard ${shardId} exceeds the target load of a node, so more nodes or splits do not help. Find it with \`kvctl hot\``
        : `shard ${shardId} alone exceeds the target load of a node. Split it with \`kvctl shard split ${shardId}\``,
    );
}

export function scalingAdviceFor(observation: AutoscaleObservation, targets: LoadTargets): ScalingAdvice {
  const { view, shards, replication } = observation;
  const { load } = view;
  const nodes = upNodes(view).length;
  if (!load.isComplete) {
    const reasons = ['the manager is still collecting load reports; try again in 30 seconds'];
    return { nodes, wantedNodes: Math.max(nodes, replication), wantedShards: shards, reasons, hints: [] };
  }
  const metrics = metricsOf(targets);
  const loadAdvice = desiredNodesForLoad(observation, load, metrics);
  const wantedNodes = Math.min(loadAdvice.wantedNodes, Math.max(nodes, replication, shards));
  const shardLimitReason = `the load needs ${loadAdvice.wantedNodes} nodes, but with only ${pluralize(shards, 'shard')}, further nodes would have no shard to lead`;
  const minShards = loadAdvice.wantedNodes > replication ? minShardsPerNode * loadAdvice.wantedNodes : 1;
  // The shard count is doubled, so that the ring ranges stay equal.
  const wantedShards = shards * 2 ** Math.max(0, Math.ceil(Math.log2(minShards / shards)));
  const tooFewShardsHint = `too few shards for the number of nodes that the load needs. Run \`kvctl cluster grow-shards ${wantedShards}\``;
  return {
    nodes,
    wantedNodes,
    wantedShards,
    reasons: [...loadAdvice.reasons, ...(wantedNodes < loadAdvice.wantedNodes ? [shardLimitReason] : [])],
    hints: [...(wantedShards > shards ? [tooFewShardsHint] : []), ...hotShardHints(load, metrics).slice(0, 3)],
  };
}
