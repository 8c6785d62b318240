/** Reads the manager's view of a cluster, and waits until the placement is complete. */

import type { DirectClient } from '../../../../src/client/direct/index.js';
import { fairShares } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap, ClusterSettings, ClusterView, MapChange } from '../../../../src/protocol/wire/index.js';
import { roundTo } from '../../benchmarks/shared/statistics.js';
import type { ViolationLog } from '../../crash/violations.js';
import { type ClusterSurvey, type MeasuredCluster, NotYet } from './measured-cluster.js';

const manageTimeoutMs = 30_000;
const pollIntervalMs = 250;
const changesPerPage = 200;
const logIntervalMs = 2000;
/** A move that takes longer is reported. */
const slowMoveMs = 10_000;
/** The maximum ratio of a node's load to its fair share. */
export const maxLoadRatio = 1.1;

export async function viewOf(client: DirectClient): Promise<ClusterView> {
  const response = await client.admin.manage({ op: 'view' }, manageTimeoutMs);
  if ('view' in response) return response.view;
  throw new Error(`a view was asked for, and this came: ${JSON.stringify(response)}`);
}

export async function setSettings(client: DirectClient, set: Partial<ClusterSettings>): Promise<void> {
  const response = await client.admin.manage({ op: 'settings', set }, manageTimeoutMs);
  if (!('done' in response)) throw new Error(`settings were not taken: ${JSON.stringify(response)}`);
}

export async function sendNodeCommand(client: DirectClient, op: 'drain' | 'recommission', node: string): Promise<void> {
  const response = await client.admin.manage({ op, node }, manageTimeoutMs);
  if (!('done' in response)) throw new Error(`${op} ${node} was not taken: ${JSON.stringify(response)}`);
}

/** The changes since an epoch, the oldest first. */
export async function changesSince(client: DirectClient, epoch: number): Promise<readonly MapChange[]> {
  const changes: MapChange[] = [];
  for (let before: number | undefined; ; before = changes[0]?.epoch) {
    const page = { op: 'history', limit: changesPerPage, ...(before === undefined ? {} : { before }) } as const;
    const response = await client.admin.manage(page, manageTimeoutMs);
    if (!('changes' in response)) throw new Error(`no history: ${JSON.stringify(response)}`);
    const newerChanges = response.changes.filter((change) => change.epoch > epoch);
    changes.unshift(...[...newerChanges].reverse());
    if (newerChanges.length < changesPerPage) return changes;
  }
}

const replicaNodesOf = (shard: ClusterMap['shards'][number]): readonly string[] =>
  shard.replicas.map(({ nodeId }) => nodeId);

/** The number of replicas that the changes after `map` created, including intermediate moves. */
export function replicasMoved(map: ClusterMap, changes: readonly MapChange[]): number {
  const nodesByShard = new Map([map.system, ...map.shards].map((shard) => [shard.id, replicaNodesOf(shard)]));
  let movedCount = 0;
  for (const { shards = [] } of changes) {
    for (const shard of shards) {
      const previousNodes = nodesByShard.get(shard.id) ?? [];
      movedCount += replicaNodesOf(shard).filter((node) => !previousNodes.includes(node)).length;
      nodesByShard.set(shard.id, replicaNodesOf(shard));
    }
  }
  return movedCount;
}

function describeProgress({ moves, waitingMoves, problems }: ClusterView): string {
  const oldest = [...moves].sort((a, b) => b.ageMs - a.ageMs)[0];
  const parts = [`${moves.length} moves under way, ${waitingMoves} waiting`, ...problems.slice(0, 2)];
  if (oldest !== undefined && oldest.ageMs > slowMoveMs) parts.push(`the oldest: ${JSON.stringify(oldest)}`);
  return parts.join('; ');
}

/**
 * Waits until no move is running or pending, all active nodes are alive, and `extraCondition` holds. `log` receives occasional
 * progress reports.
 */
export function waitUntilPlaced(
  measuredCluster: MeasuredCluster,
  client: DirectClient,
  extraCondition: (view: ClusterView) => boolean,
  log: (progress: string) => void,
): Promise<ClusterView> {
  let lastLogMs = performance.now();
  const poll = async (): Promise<ClusterView> => {
    const view = await viewOf(client);
    if (performance.now() - lastLogMs > logIntervalMs) {
      lastLogMs = performance.now();
      log(describeProgress(view));
    }
    const areAllAlive = view.nodes.every(({ condition, liveness }) => condition !== 'up' || liveness === 'alive');
    if (view.moves.length + view.waitingMoves > 0 || !areAllAlive || !extraCondition(view))
      throw new NotYet(describeProgress(view));
    return view;
  };
  return measuredCluster.waitUntil('replicas are in place', poll, pollIntervalMs);
}

export type NodeReplicaLoad = {
  readonly node: string;
  /** Replicas of data shards only, not of the system shard. */
  readonly replicas: number;
  readonly fairReplicas: number;
  readonly timesFair: number;
  readonly leaders: number;
  readonly fairLeaders: number;
};

/** The actual and the fair load of the active nodes. More than `maxLoadRatio` is a violation. */
export function loadsOf({ map, statuses }: ClusterSurvey, violations: ViolationLog): readonly NodeReplicaLoad[] {
  const upNodes = map.nodes.filter(({ condition }) => condition === 'up');
  const totalWeight = upNodes.reduce((sum, { weight }) => sum + weight, 0);
  const shares = fairShares(upNodes, map.shards.length, map.replication);
  return upNodes.map(({ id, weight }, index) => {
    const status = statuses.find(({ nodeId }) => nodeId === id);
    const dataReplicas = (status?.shards ?? []).filter(({ shardId }) => shardId !== map.system.id);
    const fairReplicas = shares[index] as number;
    const leaders = dataReplicas.filter(({ role }) => role === 'leader').length;
    const timesFair = dataReplicas.length / fairReplicas;
    // Replica counts are integers, so the bound is rounded up (docs/internals/cluster.md).
    if (dataReplicas.length > Math.ceil(maxLoadRatio * fairReplicas)) {
      violations.add(`${id} holds ${dataReplicas.length} replicas, fair were ${roundTo(fairReplicas)}`);
    }
    return {
      node: id,
      replicas: dataReplicas.length,
      fairReplicas: roundTo(fairReplicas),
      timesFair: roundTo(timesFair, 2),
      leaders,
      fairLeaders: roundTo((map.shards.length * weight) / totalWeight),
    };
  });
}

export const loadsTable = (loads: readonly NodeReplicaLoad[]) => ({
  title: 'What the nodes hold',
  columns: ['NODE', 'REPLICAS', 'FAIR', 'TIMES FAIR', 'LEADERS', 'FAIR'],
  rows: loads.map((load) => [
    load.node,
    load.replicas,
    load.fairReplicas,
    load.timesFair.toFixed(2),
    load.leaders,
    load.fairLeaders,
  ]),
});

/** A counter of every node, summed. */
export const sumCounter = ({ statuses }: ClusterSurvey, counter: string): number =>
  statuses.reduce((sum, { counters }) => sum + (counters[counter] ?? 0), 0);
