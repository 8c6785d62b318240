/**
 * The topology for fault injection: one nats-server per node, connected by links that can be disturbed, so that one
 * machine behaves like a network of several. The links run through proxies in the fault server, a separate process.
 */
import { randomUUID } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import {
  isRingraftError,
  packageRoot,
  pause,
  postponesRoutePings,
  RingraftError,
  readTextFile,
} from '../../base/index.js';
import { loadConfig } from '../../protocol/config/index.js';
import { largePayloadBytes } from '../../protocol/wire/index.js';
import {
  brokerConfig,
  brokerOf,
  connectFaultControl,
  type FaultHost,
  type FaultServerConfig,
  type ProxyServerConfig,
} from '../faults/index.js';
import { fileNames, leafBlockAt } from '../security/index.js';
import type { PreferredPorts } from './address.js';
import { type BrokerPlan, leafPortConfig } from './broker-cluster.js';
import { natsServerVersion } from './nats-server.js';
import { logPathOf, logTail, writePrivateFile } from './paths.js';
import { choosePorts } from './ports.js';
import { type LocalSystem, startCommand, waitUntilStopped } from './processes.js';
import type { LocalState, LocalTopology } from './state.js';

const listenTimeoutMs = 10_000;
const stopTimeoutMs = 5000;
const pollMs = 20;
/**
 * The ping settings for a nats-server version that pings only idle routes. The interval must be shorter than the pauses
 * between the messages that a node sends to unreachable peers, or the route would never be pinged.
 */
const frequentPings = { pingIntervalMs: 20, pingsOutMax: 125 };
const loopback = '127.0.0.1';
const faultServerName = 'faults';

/** A subscriber that reads nothing for this long is dropped as a slow consumer. */
const writeDeadlineMs = 1000;
/** A subscriber with more pending bytes is dropped too. The limit is twice the maximum message size. */
const maxPendingBytes = 2 * largePayloadBytes;

const proxyServerPath = join(packageRoot(), 'dist', 'bin', 'fault-server.js');

export type TopologyPlan = {
  readonly brokers: readonly BrokerPlan[];
  readonly topology: LocalTopology;
};

type Host = FaultHost & {
  readonly routePort: number;
  readonly leafPort: number;
  /** The addresses at which this host reaches the later hosts. */
  readonly routes: readonly string[];
  /** The URLs at which the node reaches its broker. Faults of that link affect both. */
  readonly nodeUrl: string;
  readonly nodeLeafUrl: string;
  readonly prefix: readonly string[];
};

type NetworkLayout = {
  readonly hosts: readonly Host[];
  readonly faultServerPath: string;
  readonly config: FaultServerConfig;
};

/** Chooses the hosts' addresses and the fault server that shapes their links. The tests have one for network namespaces. */
export type PlanNetwork = (
  nodes: readonly string[],
  controlSocket: string,
  preferred: PreferredPorts | undefined,
) => Promise<NetworkLayout>;

/** Chooses the ports and writes the configuration files. It starts nothing. */
export async function planTopology(
  stateDirectory: string,
  nodes: readonly string[],
  natsServer: string,
  planNetwork: PlanNetwork,
  secureDirectory?: string,
  preferred?: PreferredPorts,
): Promise<TopologyPlan> {
  const directory = join(stateDirectory, 'brokers');
  mkdirSync(directory, { recursive: true });
  // The name is short, because a socket path is limited to about 100 characters and the user chooses the directory.
  const controlSocket = join(directory, 'faults.sock');
  const { hosts, config, faultServerPath } = await planNetwork(nodes, controlSocket, preferred);
  const configPath = join(directory, 'faults.json');
  const login = secureDirectory && nodeLoginIn(secureDirectory);
  writeFileSync(configPath, `${JSON.stringify({ ...config, login }, null, 2)}\n`);
  const pings = postponesRoutePings(natsServerVersion(natsServer)) ? frequentPings : {};
  // A server that joins as a route bypasses all logins.
  const routePassword = secureDirectory && randomUUID();
  const brokers = hosts.map((host) => {
    const name = brokerOf(host.node);
    const path = join(directory, `${name}.conf`);
    const { address, clientPort, routePort, routes } = host;
    const limits = { writeDeadlineMs, maxPendingBytes };
    const text = brokerConfig({
      name,
      clusterName: 'ringraft',
      host: address,
      clientPort,
      routePort,
      routes,
      routePassword,
      ...limits,
      ...pings,
    });
    const leaf = leafPortConfig(host.leafPort, address);
    writePrivateFile(
      path,
      secureDirectory === undefined ? text + leaf.text : securedBrokerConfig(text, host, directory, secureDirectory),
    );
    const command = [...host.prefix, natsServer, '-c', path];
    const scheme = secureDirectory === undefined ? 'nats' : 'tls';
    return { name, url: `${scheme}://${address}:${clientPort}`, command, leafUrl: leaf.url };
  });
  const topology: LocalTopology = {
    faultServer: undefined,
    command: [process.execPath, faultServerPath, configPath],
    socketPath: controlSocket,
    nodeUrls: Object.fromEntries(hosts.map(({ node, nodeUrl }) => [node, nodeUrl])),
    nodeLeafUrls: Object.fromEntries(hosts.map(({ node, nodeLeafUrl }) => [node, nodeLeafUrl])),
    prefixes: Object.fromEntries(hosts.map(({ node, prefix }) => [node, prefix])),
  };
  return { brokers, topology };
}

/** The fault server probes the links with the nodes' login. */
function nodeLoginIn(secureDirectory: string): object {
  const { tls, nkeySeedFile, inboxPrefix } = loadConfig(join(secureDirectory, fileNames.nodes)).nats;
  return { tls, nkeySeedFile, inboxPrefix };
}

/** Adds TLS and the users to the configuration of a broker in `directory`. */
function securedBrokerConfig(
  text: string,
  { address, leafPort }: Host,
  directory: string,
  secureDirectory: string,
): string {
  const path = join(secureDirectory, fileNames.server);
  const leafBlock = leafBlockAt(readTextFile(path), `${address}:${leafPort}`) ?? '';
  return `include "${relative(directory, path)}"\n${text}${leafBlock}`;
}

/** Plans a proxy for every pair of brokers, and between every node and each port of its broker. */
export async function planProxyNetwork(
  nodes: readonly string[],
  controlSocket: string,
  preferred: PreferredPorts | undefined,
): Promise<NetworkLayout> {
  const pairCount = (nodes.length * (nodes.length - 1)) / 2;
  const preferredPorts = nodes.flatMap((_, index) => [preferred?.client[index], preferred?.leaf[index]]);
  // The ports that users see come first. The internal ones are taken from the end.
  const ports = [...(await choosePorts([...preferredPorts, ...Array<undefined>(3 * nodes.length + pairCount)]))];
  const nextPort = (): number => ports.pop() as number;
  const hostAddresses = nodes.map((node, index) => ({
    node,
    address: loopback,
    clientPort: ports[2 * index] as number,
    routePort: nextPort(),
    leafPort: ports[2 * index + 1] as number,
  }));
  const links = hostAddresses.map(({ node, clientPort }) => ({ node, listenPort: nextPort(), targetPort: clientPort }));
  const leafLinks = hostAddresses.map(({ node, leafPort }) => ({ node, listenPort: nextPort(), targetPort: leafPort }));
  const pairs = hostAddresses.flatMap((from, index) =>
    hostAddresses.slice(index + 1).map((to) => ({
      from: brokerOf(from.node),
      to: brokerOf(to.node),
      listenPort: nextPort(),
      targetPort: to.routePort,
    })),
  );
  const hosts = hostAddresses.map((hostAddress, index) => ({
    ...hostAddress,
    routes: pairs
      .filter(({ from }) => from === brokerOf(hostAddress.node))
      .map((pair) => `${loopback}:${pair.listenPort}`),
    nodeUrl: `nats://${loopback}:${links[index]?.listenPort}`,
    nodeLeafUrl: `nats://${loopback}:${leafLinks[index]?.listenPort}`,
    prefix: [],
  }));
  const config: ProxyServerConfig = { controlSocket, hosts: hostAddresses, pairs, nodes: [...links, ...leafLinks] };
  return { hosts, config, faultServerPath: proxyServerPath };
}

/**
 * Call this before starting the brokers, whose routes depend on it. It does not wait for the server; `waitForFaultServer`
 * does.
 */
export function startFaultServer(
  stateDirectory: string,
  topology: LocalTopology,
  { processes }: LocalSystem,
): LocalTopology {
  const serverProcess = startCommand(processes, topology.command, logPathOf(stateDirectory, faultServerName));
  return { ...topology, faultServer: serverProcess };
}

/** Waits until the fault server accepts requests, which means that the links exist. */
export async function waitForFaultServer(
  stateDirectory: string,
  topology: LocalTopology,
  system: LocalSystem,
): Promise<void> {
  const { faultServer, socketPath } = topology;
  const { processes, clock } = system;
  const control = connectFaultControl(socketPath);
  for (const deadlineMs = clock.nowMs() + listenTimeoutMs; ; await pause(clock, pollMs)) {
    try {
      await control.list();
      return;
    } catch (error) {
      if (!isRingraftError(error, 'UNREACHABLE')) throw error;
    }
    if (faultServer === undefined || !processes.isRunning(faultServer) || clock.nowMs() > deadlineMs) {
      const tail = logTail(logPathOf(stateDirectory, faultServerName));
      throw new RingraftError('UNREACHABLE', `the fault server did not start. The end of its log:\n${tail}`);
    }
  }
}

/** Stops the fault server. Call it after all other processes have ended. */
export async function tearDownTopology({ topology }: LocalState, system: LocalSystem): Promise<void> {
  const faultServer = topology?.faultServer;
  if (faultServer !== undefined && system.processes.signal(faultServer, 'SIGTERM')) {
    if (!(await waitUntilStopped(system, [faultServer], stopTimeoutMs)))
      system.processes.signal(faultServer, 'SIGKILL');
  }
}
