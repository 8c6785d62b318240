/**
 * The back end that shapes links in the kernel, with iptables rules and tc queues in network namespaces.
 *
 * Invariant: a namespace's rules are replaced as a whole, so a partition takes effect atomically. Queues take effect
 * one interface at a time, so only those that change are touched.
 */
import { RingraftError } from '../../../src/base/index.js';
import type { LinkBackEnd, ShapedLinkState } from '../../../src/tools/faults/link-back-end.js';
import { brokerOf, type Link, type LinkEffect, type LinkFault } from '../../../src/tools/faults/types.js';
import { type CommandRunner, mustRun } from './command-runner.js';
import { findIptablesRestore, netnsHost } from './netns.js';
import type { NetnsHost, NetnsPlan } from './netns-plan.js';
import {
  hostIptablesRules,
  type LocalLink,
  type RoutedLink,
  routerIptablesRules,
  tcCommandsByDevice,
} from './netns-rules.js';

type BrokerPorts = { readonly node: string; readonly clientPort: number; readonly leafPort?: number };

const linksOf = (nodes: readonly string[]): readonly Link[] =>
  nodes.flatMap((node) => [
    ...nodes.filter((other) => other !== node).map((other) => ({ from: brokerOf(node), to: brokerOf(other) })),
    { from: node, to: brokerOf(node) },
    { from: brokerOf(node), to: node },
  ]);

const hasDelay = ({ delayMs, jitterMs }: LinkEffect): boolean => (delayMs ?? 0) > 0 || (jitterMs ?? 0) > 0;

class NetnsBackEnd implements LinkBackEnd {
  readonly links: readonly Link[];
  private hasNetem: boolean | undefined;
  /** The current rules of each namespace, and the current queues of each interface. */
  private readonly appliedConfig = new Map<string, string>();

  constructor(
    private readonly plan: NetnsPlan,
    private readonly ports: readonly BrokerPorts[],
    private readonly iptablesRestoreProgram: string,
    private readonly run: CommandRunner,
  ) {
    this.links = linksOf(plan.hosts.map(({ node }) => node));
  }

  async checkSupported(effects: LinkFault['effects']): Promise<void> {
    for (const link of effects) {
      const { from, to, effect } = link;
      if (this.isWithinOneHost(link) && (hasDelay(effect) || effect.bytesPerSecond !== undefined)) {
        const message = `${from} -> ${to} is inside one network namespace, so it cannot be delayed or throttled. Block it or add packet loss instead`;
        throw new RingraftError('BAD_REQUEST', message);
      }
      if (hasDelay(effect) && !(await this.canDelay())) {
        throw new RingraftError(
          'BAD_REQUEST',
          'this kernel cannot delay packets: it lacks netem. Load the module sch_netem',
        );
      }
    }
  }

  async apply(shapes: readonly ShapedLinkState[]): Promise<void> {
    const routedLinks = shapes.filter((link) => !this.isWithinOneHost(link)).map((link) => this.toRoutedLink(link));
    await this.replaceIptablesRules(this.plan.router, routerIptablesRules(routedLinks));
    for (const { node, namespace } of this.plan.hosts) {
      const localLinks: readonly LocalLink[] = shapes
        .filter(({ from, to }) => from === node || to === node)
        .map(({ to, shape }) => ({ direction: to === node ? 'toNode' : 'toBroker', shape }));
      await this.replaceIptablesRules(namespace, hostIptablesRules(localLinks, this.brokerPortsOf(node)));
    }
    for (const [device, lines] of tcCommandsByDevice(routedLinks)) await this.replaceTcQueues(device, lines.join('\n'));
  }

  /** Kills the sockets on both hosts. The kernel notifies the peer with a TCP reset, but a partition may drop that. */
  async reset(links: readonly Link[]): Promise<number> {
    const resetConnections = new Set<string>();
    for (const link of links) {
      for (const [localHost, peer] of this.hostPairsOf(link)) {
        const filter = this.isWithinOneHost(link) ? this.brokerPortFilter(link) : ['dst', peer.address];
        const command = ['ip', 'netns', 'exec', localHost.namespace, 'ss', '-HntK', 'state', 'established', ...filter];
        const { code, stdout, stderr } = await this.run(command);
        if (code !== 0 || /not supported/i.test(stderr)) {
          throw new RingraftError('BAD_REQUEST', `this kernel cannot reset connections (ss -K): ${stderr.trim()}`);
        }
        for (const line of stdout.split('\n')) {
          const connectionId = connectionIdOf(line);
          if (connectionId !== undefined) resetConnections.add(connectionId);
        }
      }
    }
    return resetConnections.size;
  }

  /** There is nothing to do: the rules and queues are removed with the namespaces. */
  async close(): Promise<void> {}

  /** Removes the rules and queues that an earlier fault server left in these namespaces. */
  async clearRulesAndQueues(): Promise<void> {
    for (const { device } of this.plan.hosts) {
      await this.run(['tc', '-n', this.plan.router, 'qdisc', 'delete', 'dev', device, 'root']);
    }
    for (const name of [this.plan.router, ...this.plan.hosts.map(({ namespace }) => namespace)]) {
      await this.replaceIptablesRules(name, hostIptablesRules([], []));
    }
  }

  private isWithinOneHost({ from, to }: Link): boolean {
    return from === brokerOf(to) || to === brokerOf(from);
  }

  private hostOf(endpoint: string): NetnsHost {
    const node = this.plan.hosts.find((host) => host.node === endpoint || brokerOf(host.node) === endpoint)?.node;
    return netnsHost(this.plan, node ?? endpoint);
  }

  private brokerPortsOf(node: string): readonly number[] {
    const ports = this.ports.find((nodePorts) => nodePorts.node === node);
    if (ports === undefined) throw new RingraftError('BAD_REQUEST', `the client port of ${node} is not known`);
    return ports.leafPort === undefined ? [ports.clientPort] : [ports.clientPort, ports.leafPort];
  }

  private toRoutedLink({ from, to, shape }: ShapedLinkState): RoutedLink {
    const { address: toAddress, device } = this.hostOf(to);
    return { fromAddress: this.hostOf(from).address, toAddress, device, shape };
  }

  private hostPairsOf({ from, to }: Link): readonly (readonly [NetnsHost, NetnsHost])[] {
    const [fromHost, toHost] = [this.hostOf(from), this.hostOf(to)];
    return fromHost === toHost
      ? [[fromHost, fromHost]]
      : [
          [fromHost, toHost],
          [toHost, fromHost],
        ];
  }

  private brokerPortFilter({ from, to }: Link): readonly string[] {
    const { node } = this.hostOf(from === brokerOf(to) ? to : from);
    return this.brokerPortsOf(node)
      .flatMap((port) => ['or', 'dport', '=', `:${port}`])
      .slice(1);
  }

  /** Whether the kernel has netem. The only way to find out is to try it. */
  private async canDelay(): Promise<boolean> {
    if (this.hasNetem === undefined) {
      const qdiscCommand = ['tc', '-n', this.plan.router, 'qdisc'];
      this.hasNetem =
        (await this.run([...qdiscCommand, 'add', 'dev', 'lo', 'root', 'netem', 'delay', '1ms'])).code === 0;
      if (this.hasNetem) await this.run([...qdiscCommand, 'delete', 'dev', 'lo', 'root']);
    }
    return this.hasNetem;
  }

  private async replaceIptablesRules(namespace: string, table: string): Promise<void> {
    if (this.appliedConfig.get(namespace) === table) return;
    await mustRun(this.run, ['ip', 'netns', 'exec', namespace, this.iptablesRestoreProgram], table);
    this.appliedConfig.set(namespace, table);
  }

  private async replaceTcQueues(device: string, lines: string): Promise<void> {
    const appliedLines = this.appliedConfig.get(device) ?? '';
    if (appliedLines === lines) return;
    const { router } = this.plan;
    // Mark the interface's queues as unknown during the change, so that the next call repairs a change that fails
    // halfway.
    this.appliedConfig.set(device, 'unknown');
    if (appliedLines !== '') await this.run(['tc', '-n', router, 'qdisc', 'delete', 'dev', device, 'root']);
    if (lines !== '') await mustRun(this.run, ['tc', '-n', router, '-batch', '-'], `${lines}\n`);
    this.appliedConfig.set(device, lines);
  }
}

/**
 * Returns an id for the connection in a line of `ss` output, the same from either end. Undefined if the line has no
 * connection.
 */
function connectionIdOf(line: string): string | undefined {
  const addresses = line.split(/\s+/).filter((word) => /^\[?[0-9a-f.:]+\]?:\d+$/.test(word));
  return addresses.length < 2 ? undefined : addresses.slice(0, 2).sort().join(' ');
}

/** The namespaces must already exist. Rejects with BAD_REQUEST if iptables is missing. */
export async function openNetnsBackEnd(
  plan: NetnsPlan,
  ports: readonly BrokerPorts[],
  run: CommandRunner,
): Promise<LinkBackEnd> {
  const backEnd = new NetnsBackEnd(plan, ports, await findIptablesRestore(run), run);
  await backEnd.clearRulesAndQueues();
  return backEnd;
}
