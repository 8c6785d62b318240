/** Three real brokers and the fault server that shapes the links between them, as processes that end with the test. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  brokerConfig,
  brokerOf,
  connectFaultControl,
  type FaultControl,
  type FaultPlan,
  type FaultServerConfig,
  type ProbeResult,
  type ProxyServerConfig,
} from '../../src/tools/faults/index.js';
import { netnsExecPrefix } from '../harness/netns/netns.js';
import type { NetnsPlan } from '../harness/netns/netns-plan.js';
import { type NetnsServerConfig, netnsServerPath } from '../harness/netns/network.js';
import { freePort } from './free-port.js';
import { findNatsBinary } from './nats/nats-server.js';
import { TestProcess } from './test-process.js';
import { until } from './until.js';

export const nodes = ['n1', 'n2', 'n3'];
const probeTimeoutMs = 400;
const proxyServerPath = fileURLToPath(new URL('../../bin/fault-server.js', import.meta.url));

export async function durationMsOf(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now();
  await work();
  return Math.round(performance.now() - startedMs);
}

/** The links that delivered nothing, as `from>to`. */
export const unreachableLinks = (reach: readonly ProbeResult[]): string[] =>
  reach
    .filter(({ reached }) => !reached)
    .map(({ from, to }) => `${from}>${to}`)
    .sort();

/** The links that a plan partitions, as `from>to`. */
export const partitionedLinks = ({ effects }: FaultPlan): string[] =>
  effects.map(({ from, to }) => `${from}>${to}`).sort();

const pairs = [
  [0, 1],
  [0, 2],
  [1, 2],
] as const;

type Route = { readonly port: number; readonly did_solicit: boolean };

export class BrokerCluster<Config extends FaultServerConfig> {
  readonly control: FaultControl;
  private readonly brokers: { readonly command: readonly string[]; child: TestProcess }[] = [];

  private constructor(
    private readonly directory: string,
    readonly config: Config,
    private readonly server: TestProcess,
    private readonly monitorPorts: readonly number[],
  ) {
    this.control = connectFaultControl(config.controlSocket);
  }

  static async startProxied(): Promise<BrokerCluster<ProxyServerConfig>> {
    const ports = await Promise.all(Array.from({ length: 15 }, () => freePort()));
    const port = (kind: number, at: number): number => ports[kind * 3 + at] as number;
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-links-'));
    const config: ProxyServerConfig = {
      controlSocket: join(directory, 'faults.sock'),
      hosts: nodes.map((node, at) => ({ node, address: '127.0.0.1', clientPort: port(0, at) })),
      pairs: pairs.map(([from, to], at) => ({
        from: brokerOf(nodes[from] as string),
        to: brokerOf(nodes[to] as string),
        listenPort: port(1, at),
        targetPort: port(2, to),
      })),
      nodes: nodes.map((node, at) => ({ node, listenPort: port(3, at), targetPort: port(0, at) })),
    };
    const cluster = await BrokerCluster.startFaultServer(proxyServerPath, directory, config, ports.slice(12));
    nodes.forEach((node, at) => {
      const outgoingPairs = config.pairs.filter(({ from }) => from === brokerOf(node));
      cluster.startBroker(
        at,
        port(2, at),
        outgoingPairs.map(({ listenPort }) => `127.0.0.1:${listenPort}`),
      );
    });
    return cluster;
  }

  /** Starts each host in its network namespace of the plan. The namespaces must exist. */
  static async startInNamespaces(netns: NetnsPlan): Promise<BrokerCluster<NetnsServerConfig>> {
    const [clientPort, routePort, monitorPort] = [4222, 6222, 8222];
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-netns-'));
    const config: NetnsServerConfig = {
      controlSocket: join(directory, 'faults.sock'),
      hosts: netns.hosts.map(({ node, address }) => ({ node, address, clientPort })),
      netns,
    };
    const ports = nodes.map(() => monitorPort);
    const cluster = await BrokerCluster.startFaultServer(netnsServerPath, directory, config, ports);
    nodes.forEach((node, at) => {
      const laterRoutes = netns.hosts.slice(at + 1).map(({ address }) => `${address}:${routePort}`);
      cluster.startBroker(at, routePort, laterRoutes, netnsExecPrefix(netns, node));
    });
    return cluster;
  }

  private static async startFaultServer<C extends FaultServerConfig>(
    serverPath: string,
    directory: string,
    config: C,
    monitorPorts: readonly number[],
  ): Promise<BrokerCluster<C>> {
    const configPath = join(directory, 'faults.json');
    writeFileSync(configPath, JSON.stringify(config));
    const server = launch([process.execPath, serverPath, configPath]);
    const cluster = new BrokerCluster(directory, config, server, monitorPorts);
    await until('the fault server responds', async () => !server.isRunning || cluster.control.list());
    if (!server.isRunning) throw new Error(`the fault server did not start:\n${server.log.join('')}`);
    return cluster;
  }

  private startBroker(at: number, routePort: number, routes: readonly string[], prefix: readonly string[] = []): void {
    const { node, address, clientPort } = this.config.hosts[at] as FaultServerConfig['hosts'][number];
    const text = brokerConfig({
      name: brokerOf(node),
      clusterName: 'links',
      host: address,
      clientPort,
      routePort,
      routes,
      writeDeadlineMs: 2000,
      maxPendingBytes: 8 * 1024 * 1024,
    });
    const path = join(this.directory, `${node}.conf`);
    writeFileSync(path, text);
    const flags = ['-c', path, '-m', String(this.monitorPorts[at]), '-l', join(this.directory, `${node}.log`)];
    const command = [...prefix, findNatsBinary(), ...flags];
    this.brokers.push({ command, child: launch(command) });
  }

  /** Kills a broker and starts it again. */
  async restartBroker(at: number): Promise<void> {
    const broker = this.brokers[at];
    if (broker === undefined) return;
    await broker.child.stop();
    broker.child = launch(broker.command);
  }

  probe(): Promise<readonly ProbeResult[]> {
    return this.control.probe(probeTimeoutMs);
  }

  /** Waits until the cluster is fully connected, and returns how long that took. */
  untilFullyConnected(): Promise<number> {
    return durationMsOf(() =>
      until('all brokers reach each other', async () => unreachableLinks(await this.probe()).length === 0),
    );
  }

  /** The ports that routes were dialled at, by all brokers. */
  async dialledPorts(): Promise<readonly number[]> {
    const portsByBroker = await Promise.all(
      this.config.hosts.map(async ({ address }, at) => {
        const response = await fetch(`http://${address}:${this.monitorPorts[at]}/routez`);
        const { routes } = (await response.json()) as { readonly routes: readonly Route[] };
        return routes.filter((route) => route.did_solicit).map(({ port }) => port);
      }),
    );
    return portsByBroker.flat().sort();
  }

  /** Stops the fault server and returns its exit code. */
  stopServer(): Promise<number | null> {
    return this.server.signal('SIGTERM');
  }

  async stop(): Promise<void> {
    await Promise.all([this.server, ...this.brokers.map((broker) => broker.child)].map((child) => child.stop()));
    rmSync(this.directory, { recursive: true, force: true });
  }
}

const launch = ([program = '', ...args]: readonly string[]): TestProcess => new TestProcess(program, args, process.env);
