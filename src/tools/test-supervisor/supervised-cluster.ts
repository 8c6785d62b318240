/** A running test cluster: its nodes, its faults and its reset. */
import { RingraftError, systemClock } from '../../base/index.js';
import { connectClient } from '../../client/direct/index.js';
import { connect } from '../../client/sdk/index.js';
import { defaultTimeoutMs } from '../../protocol/calls/index.js';
import { loadConfig } from '../../protocol/config/index.js';
import type { Bus, NatsOptions } from '../../protocol/transport/index.js';
import { kvdPath } from '../local-cluster/index.js';
import { type Broker, brokerName, clusterName, startBroker } from './broker.js';
import { PlannedBuckets } from './buckets.js';
import type { ClusterProcesses } from './cluster-processes.js';
import { Inspector } from './inspector.js';
import type { ClusterPlan, ShardChoice, SupervisorCalls } from './messages.js';
import { PartitionableLink } from './partitionable-link.js';
import { timeoutMs, waitFor } from './wait-for.js';

type Processes = {
  readonly plan: ClusterPlan;
  readonly children: ClusterProcesses;
  readonly broker: Broker;
  readonly links: ReadonlyMap<string, PartitionableLink>;
};

type Clients = { readonly buckets: PlannedBuckets; readonly inspector: Inspector };

function linkOf({ links, plan }: Processes, node: string): PartitionableLink {
  const link = links.get(node);
  if (link !== undefined) return link;
  const message = `the test cluster has no node ${JSON.stringify(node)}; it has ${plan.nodes.join(', ')}`;
  throw new RingraftError('BAD_REQUEST', message);
}

function startNode(processes: Processes, node: string): void {
  const { children, broker } = processes;
  const { port, leafPort } = linkOf(processes, node);
  const links = ['--nats', broker.urlAt(port), '--set', `jetstreamLeafServers=["${broker.urlAt(leafPort)}"]`];
  const flags = ['--config', broker.nodeConfig, '--node', node, ...links, '--log-format', 'json'];
  children.start(node, process.execPath, [kvdPath(), ...flags]);
}

function checkRunning({ children }: Processes, nodes: readonly string[]): void {
  for (const name of [brokerName, ...nodes]) children.checkRunning(name);
}

export class SupervisedCluster implements Omit<SupervisorCalls, 'start'> {
  private constructor(
    private readonly processes: Processes,
    private readonly clients: Clients,
  ) {}

  /** Resolves once the cluster serves its buckets. */
  static async start(
    plan: ClusterPlan,
    children: ClusterProcesses,
    connectBus: (options: NatsOptions) => Promise<Bus>,
  ): Promise<SupervisedCluster> {
    const broker = await startBroker(plan, children);
    const links = new Map<string, PartitionableLink>();
    for (const node of plan.nodes) links.set(node, await PartitionableLink.open(broker));
    const processes = { plan, children, broker, links };
    for (const node of plan.nodes) startNode(processes, node);

    const { nats } = loadConfig(broker.adminConfig);
    const bus = await connectBus({ ...nats, name: 'test supervisor', connectTimeoutMs: timeoutMs });
    const check = (): void => checkRunning(processes, plan.nodes);
    const client = await waitFor('a node', () => connectClient(bus, { cluster: clusterName }), check);
    const { admin } = await connect({ config: broker.adminConfig, timeout: timeoutMs });
    const buckets = new PlannedBuckets(client, admin, plan.buckets);
    const cluster = new SupervisedCluster(processes, { buckets, inspector: new Inspector(bus, client) });
    await cluster.waitUntilReady();
    await cluster.reset();
    return cluster;
  }

  get broker(): Broker {
    return this.processes.broker;
  }

  leaderOf(choice: ShardChoice | undefined): Promise<string> {
    return waitFor('a leader', () => this.clients.inspector.leaderOf(choice, this.reachableNodes));
  }

  async killLeader(choice: ShardChoice | undefined): Promise<string> {
    const leader = await this.leaderOf(choice);
    await this.kill(leader);
    return leader;
  }

  async kill(node: string): Promise<void> {
    linkOf(this.processes, node);
    await this.processes.children.kill(node);
  }

  async restart(node: string): Promise<void> {
    const { processes } = this;
    await this.kill(node);
    startNode(processes, node);
    if (this.areAllNodesReachable) await this.waitUntilReady();
    else if (!linkOf(processes, node).isPartitioned) {
      const check = (): void => checkRunning(processes, [node]);
      await waitFor(`node ${node}`, () => this.clients.inspector.statuses([node]), check);
    }
  }

  async partition(nodes: readonly string[]): Promise<void> {
    for (const link of nodes.map((node) => linkOf(this.processes, node))) link.partition();
  }

  async heal(): Promise<void> {
    const { processes } = this;
    if (this.areAllNodesReachable) return;
    for (const [node, link] of processes.links) {
      link.heal();
      if (!processes.children.isRunning(node)) startNode(processes, node);
    }
    await this.waitUntilReady();
  }

  async reset(): Promise<void> {
    await this.heal();
    const { buckets } = this.clients;
    const [existingBuckets] = await Promise.all([buckets.fetchExisting(), this.waitForInFlightRequests()]);
    await buckets.replaceWithEmpty(existingBuckets);
    await this.waitUntilReady();
  }

  private get reachableNodes(): readonly string[] {
    const { links, children } = this.processes;
    return [...links]
      .filter(([node, { isPartitioned }]) => !isPartitioned && children.isRunning(node))
      .map(([node]) => node);
  }

  private get areAllNodesReachable(): boolean {
    return this.reachableNodes.length === this.processes.links.size;
  }

  /**
   * Waits for the requests that nodes are still working on. A client repeats a slow write, and may have its response while the other copy
   * waits at a node, which would then write it into the new bucket. Under constant load a node is never idle, so the wait ends when the
   * requests from before the reset have timed out.
   */
  private async waitForInFlightRequests(): Promise<void> {
    const deadlineMs = systemClock.nowMs() + defaultTimeoutMs;
    const isDrained = async (node: string): Promise<boolean> =>
      (await this.clients.inspector.isIdle(node)) || systemClock.nowMs() > deadlineMs;
    await Promise.all(this.processes.plan.nodes.map((node) => waitFor(`node ${node}`, () => isDrained(node))));
  }

  private async waitUntilReady(): Promise<void> {
    const { nodes } = this.processes.plan;
    const checkReady = (): Promise<boolean> => this.clients.inspector.isReady(nodes);
    await waitFor('all nodes to be ready', checkReady, () => checkRunning(this.processes, nodes));
  }
}
