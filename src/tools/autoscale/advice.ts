/** Scaling advice: how many nodes the load needs, and why. All nodes count equally, whatever their weights. Pure. */
import { highest, levelFor, RingraftError } from '../../base/index.js';
import { counted, formatCount, shortList } from '../../base/text/index.js';
import type { ClusterView, LoadView, NodeLoad, NodeView } from '../../protocol/wire/index.js';

/** The target load of one node. At least one of the two is given. */
export type Targets = { readonly processorShare?: number; readonly operationsPerSecond?: number };

export type Seen = { readonly view: ClusterView; readonly shards: number; readonly replication: number };

export type Advice = {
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
const shrinkPart = 0.8;
/** With fewer shards per node, leaders cannot be spread evenly. */
const minShardsPerNode = 4;

type Measure = {
  readonly target: number;
  readonly of: (load: NodeLoad) => number;
  readonly words: (value: number) => string;
};

function measuresOf({ processorShare, operationsPerSecond }: Targets): readonly Measure[] {
  const ofProcessor: Omit<Measure, 'target'> = {
    of: (load) => load.processorShare,
    words: (value) => `${Math.round(100 * value)} % of a core`,
  };
  const ofOperations: Omit<Measure, 'target'> = {
    of: (load) => load.operationsPerSecond,
    words: (value) => `${formatCount(value)} operations per second`,
  };
  return [
    ...(processorShare === undefined ? [] : [{ ...ofProcessor, target: processorShare }]),
    ...(operationsPerSecond === undefined ? [] : [{ ...ofOperations, target: operationsPerSecond }]),
  ];
}

export const upNodes = ({ nodes }: ClusterView): readonly NodeView[] =>
  nodes.filter(({ condition }) => condition === 'up');

const totalOf = ({ nodes }: LoadView, { of }: Measure): number => nodes.reduce((sum, node) => sum + of(node), 0);

const isBeyond = (load: NodeLoad, measures: readonly Measure[]): boolean =>
  measures.some(({ of, target }) => of(load) > target);

/** Returns why no node should be removed however low the load is, or undefined. */
export function obstacleToFewer(view: ClusterView): string | undefined {
  const up = upNodes(view);
  const away = up.filter(({ liveness }) => liveness !== 'alive').map(({ id }) => id);
  if (away.length > 0) return `no node should be removed while some do not respond: ${shortList(away)}`;
  const full = up.filter(({ facts }) => facts?.diskRoom !== undefined).map(({ id }) => id);
  return full.length > 0 ? `no node should be removed while disks are nearly full: ${shortList(full)}` : undefined;
}

function nodesFor(seen: Seen, load: LoadView, measures: readonly Measure[]): Pick<Advice, 'wantedNodes' | 'reasons'> {
  const { view, replication } = seen;
  const nodes = upNodes(view).length;
  const neededAt = (part: number): number =>
    highest(measures.map((measure) => Math.ceil(totalOf(load, measure) / (part * measure.target))));
  const figures = measures.map((measure) => {
    const { words, target } = measure;
    return `the total load is ${words(totalOf(load, measure))}; the target per node is ${words(target)}`;
  });
  const wanting = (wantedNodes: number, ...reasons: readonly string[]) => ({
    wantedNodes,
    reasons: [...figures, ...reasons],
  });
  const ofReplicas = `replication factor ${replication} requires at least ${counted(replication, 'node')}`;
  if (neededAt(1) >= Math.max(nodes, replication)) return wanting(neededAt(1));
  if (nodes <= replication) return wanting(replication, ofReplicas);
  if (neededAt(shrinkPart) >= nodes)
    return wanting(nodes, `fewer nodes would exceed ${100 * shrinkPart} % of the target`);
  const busy = load.nodes.filter((node) => isBeyond(node, measures)).map(({ node }) => node);
  if (busy.length > 0)
    return wanting(nodes, `no node should be removed while some exceed the target: ${shortList(busy)}`);
  const obstacle = obstacleToFewer(view);
  if (obstacle !== undefined) return wanting(nodes, obstacle);
  return neededAt(shrinkPart) < replication ? wanting(replication, ofReplicas) : wanting(neededAt(shrinkPart));
}

/** Returns hints for hot shards, each of which alone exceeds a node's target. */
function hotShardHints(load: LoadView, measures: readonly Measure[]): readonly string[] {
  const operations = load.nodes.reduce((sum, node) => sum + node.operationsPerSecond, 0);
  const isTooMuch = (rate: number): boolean =>
    operations > 0 && measures.some((measure) => (rate / operations) * totalOf(load, measure) > measure.target);
  return load.shards
    .filter(({ operationsPerSecond }) => isTooMuch(operationsPerSecond))
    .map(({ shardId, operationsPerSecond, hottestShare }) =>
      isTooMuch(operationsPerSecond * hottestShare)
        ? `one key or hash tag of shard ${shardId} exceeds the target load of a node, so more nodes or splits do not help. Find it with \`kvctl hot\``
        : `shard ${shardId} alone exceeds the target load of a node. Split it with \`kvctl shard split ${shardId}\``,
    );
}

/** Throws CONFLICT if the manager has no load reports. */
export function adviceFor(seen: Seen, targets: Targets): Advice {
  const { view, shards, replication } = seen;
  const { load } = view;
  if (load === undefined) {
    const message = `load reports require feature level ${levelFor('loadReports')}. Finish the upgrade; \`kvctl cluster status\` shows what holds the level back`;
    throw new RingraftError('CONFLICT', message);
  }
  const nodes = upNodes(view).length;
  if (!load.isComplete) {
    const reasons = ['the manager is still collecting load reports; try again in 30 seconds'];
    return { nodes, wantedNodes: Math.max(nodes, replication), wantedShards: shards, reasons, hints: [] };
  }
  const measures = measuresOf(targets);
  const byLoad = nodesFor(seen, load, measures);
  const wantedNodes = Math.min(byLoad.wantedNodes, Math.max(nodes, replication, shards));
  const ofShards = `the load needs ${byLoad.wantedNodes} nodes, but with only ${counted(shards, 'shard')}, further nodes would have no shard to lead`;
  const minShards = byLoad.wantedNodes > replication ? minShardsPerNode * byLoad.wantedNodes : 1;
  // The shard count is doubled, so that the ring ranges stay equal.
  const wantedShards = shards * 2 ** Math.max(0, Math.ceil(Math.log2(minShards / shards)));
  const tooFew = `too few shards for the number of nodes that the load needs. Run \`kvctl cluster grow-shards ${wantedShards}\``;
  return {
    nodes,
    wantedNodes,
    wantedShards,
    reasons: [...byLoad.reasons, ...(wantedNodes < byLoad.wantedNodes ? [ofShards] : [])],
    hints: [...(wantedShards > shards ? [tooFew] : []), ...hotShardHints(load, measures).slice(0, 3)],
  };
}
