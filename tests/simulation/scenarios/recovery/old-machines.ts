/** Steps of scenarios in which the machines of a lost cluster meet its successor. */
import { clusterIdOf } from '../../../../src/protocol/wire/index.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import type { SimNode } from '../../world/sim-node.js';
import type { ClusterScenario } from '../cluster-scenario.js';

export const smallClusterOptions = { shards: 1, seeds: [1, 2, 3], management: { downAfterMs: 600_000 } };
export const idOfCluster = ({ map }: SimCluster): string => clusterIdOf(map) ?? 'none';
export const servingNodeIds = ({ nodes }: SimCluster): string[] =>
  nodes.filter((node) => node.isServing).map(({ id }) => id);
export const straysOf = ({ host }: SimNode): string[] =>
  (host?.status.strays ?? []).map(
    ({ node, state, hasMajority }) => `${node} ${state}${hasMajority ? ' majority' : ''}`,
  );

export function startAll(nodes: readonly SimNode[]): void {
  for (const node of nodes) node.start();
}

export function crashAll(nodes: readonly SimNode[]): void {
  for (const node of nodes) node.crash(true);
}

export async function startOldCluster(s: ClusterScenario): Promise<SimCluster> {
  const old = s.addCluster('old-', { spares: 0 });
  startAll(old.nodes);
  await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster is founded');
  const client = s.newClient(2);
  await s.wait(client.connect());
  await s.wait(client.put('key', 'old'));
  await s.runFor(500);
  return old;
}

export async function replaceLostCluster(s: ClusterScenario): Promise<SimCluster> {
  const old = await startOldCluster(s);
  crashAll(old.nodes);
  await s.start();
  await s.put('key', 'new');
  return old;
}

/** The old machines boot behind a partition, which heals once they serve. */
export async function returnRunning(s: ClusterScenario, nodes: readonly SimNode[]): Promise<void> {
  s.isolate(
    nodes.map(({ name }) => name),
    0,
  );
  startAll(nodes);
  await s.runFor(2000);
  s.healPartitions();
}

export async function readByNewClient(s: ClusterScenario, clientNumber: number): Promise<string | null> {
  const client = s.newClient(clientNumber);
  await s.wait(client.connect());
  return s.wait(client.get('key'));
}
