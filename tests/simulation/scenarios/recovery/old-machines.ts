/** Steps of scenarios in which the machines of a lost cluster meet its successor. */
import { censusSubject, clusterIdOf } from '../../../../src/protocol/wire/index.js';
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

export async function startOldCluster(s: ClusterScenario, level?: number): Promise<SimCluster> {
  const old = s.addCluster('old-', { spares: 0, ...(level && { management: { level } }) });
  startAll(old.nodes);
  await s.until(() => old.unsettledReason() === undefined, 20_000, 'the old cluster is founded');
  const client = s.newClient(2);
  await s.wait(client.connect());
  await s.wait(client.put('key', 'old'));
  await s.runFor(500);
  return old;
}

export async function replaceLostCluster(s: ClusterScenario, level?: number): Promise<SimCluster> {
  const old = await startOldCluster(s, level);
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

/** Like release 0.3, the old machines take no part in the census, and know no field that came with it. */
export function emulateOldRelease(s: ClusterScenario): void {
  s.cluster.network.intercept = ({ from, to, message }) => {
    if (message.subject === censusSubject('sim')) return !from.startsWith('old-') && !to.startsWith('old-');
    if (to.startsWith('old-') && message.payload.includes('onlyOldReleases'))
      Object.assign(message, { payload: Buffer.from('{"op":"map"}') });
    if (from.startsWith('old-') && message.payload.includes('"founding":"established"'))
      Object.assign(message, { payload: Buffer.from('{"founding":"established"}') });
    return true;
  };
}

export async function readByNewClient(s: ClusterScenario, clientNumber: number): Promise<string | null> {
  const client = s.newClient(clientNumber);
  await s.wait(client.connect());
  return s.wait(client.get('key'));
}
