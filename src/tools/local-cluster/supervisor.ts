/**
 * A cluster on this machine: one nats-server and the nodes of a configuration, as processes of their own that outlive
 * the command that started them.
 *
 * Invariants: 1. `cluster.json` names every process that was started, before anything waits for it. 2. A process is
 * signalled only when its id still belongs to it.
 */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError, readTextFile } from '../../base/index.js';
import { type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import { fileNames } from '../security/index.js';
import { planBrokerCluster } from './broker-cluster.js';
import { startBroker, untilAccepts } from './brokers.js';
import { forgetOrigin, foundedSettings, recordOrigin } from './founded.js';
import { forgetMembership } from './membership.js';
import { findNatsServer } from './nats-server.js';
import { isClusterRunning, memberIds, startNode } from './nodes.js';
import { effectiveConfigOf } from './places.js';
import { accepts, freePorts } from './ports.js';
import { isPaused } from './process-facts.js';
import { type LocalPorts, systemPorts, untilStopped } from './processes.js';
import {
  type Backend,
  changeState,
  createState,
  type LocalState,
  readState,
  removeState,
  serverText,
} from './state.js';
import { type BrokerPlan, endTopology, planTopology, startFaultServer, untilShaped } from './topology.js';

const stopTimeoutMs = 15_000;

export type StartOptions = {
  readonly configPath: string;
  readonly stateDirectory: string;
  /** 0: any free one. */
  readonly port: number;
  readonly nodes?: number | undefined;
  readonly shards?: number | undefined;
  /** Deletes the data of an earlier cluster first. */
  readonly fresh: boolean;
  /** There are data of an earlier cluster: it keeps what it was founded with, whatever the configuration says. */
  readonly isFounded?: boolean;
  /** What people call its configuration file. Default: `configPath`. */
  readonly source?: string;
  /** Written by `kvctl init --secure`; the configuration is the one in it. */
  readonly secureDirectory?: string | undefined;
  /** A broker for each node, joined by links that can be disturbed; undefined: `brokers` for all. */
  readonly backend?: Backend | undefined;
  /** More than one are a cluster of their own, on ports that are free. Default: 1. */
  readonly brokers?: number | undefined;
};

const portOf = ([server = '']: readonly string[]): number => Number(new URL(server).port);

/** Of the configuration, unless so many are asked for instead. */
function nodesOf({ configPath, stateDirectory, nodes, isFounded }: StartOptions): readonly string[] {
  if (nodes !== undefined && isFounded !== true) return Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
  const path = isFounded === true ? effectiveConfigOf(stateDirectory) : configPath;
  return loadConfig(path).nodes.map(({ id }) => id);
}

/** The only one. CONFLICT when something listens at its port. */
async function oneBroker(
  { port: asked, secureDirectory }: StartOptions,
  natsServer: string,
  given: readonly string[],
): Promise<BrokerPlan> {
  const [free = 0] = asked === 0 && secureDirectory === undefined ? await freePorts(1) : [];
  const port = asked || free || portOf(given);
  if (await accepts('127.0.0.1', port))
    throw new RingraftError('CONFLICT', `something listens on port ${port} already`);
  const configured = secureDirectory === undefined ? [] : ['-c', join(secureDirectory, fileNames.server)];
  return {
    name: 'nats-server',
    url: `${secureDirectory === undefined ? 'nats' : 'tls'}://127.0.0.1:${port}`,
    command: [natsServer, '-a', '127.0.0.1', '-p', String(port), ...configured],
  };
}

/** Those that all nodes share. */
const sharedBrokers = async (
  options: StartOptions,
  natsServer: string,
  given: readonly string[],
): Promise<readonly BrokerPlan[]> =>
  options.brokers === undefined || options.brokers === 1
    ? [await oneBroker(options, natsServer, given)]
    : planBrokerCluster(options.stateDirectory, options.brokers, natsServer);

/** The configuration the nodes run with: the user's, with what belongs to this machine put in. */
function writeEffectiveConfig(
  options: StartOptions,
  servers: readonly string[],
): { path: string; config: ClusterConfig } {
  const { stateDirectory } = options;
  const input = JSON.parse(readTextFile(options.configPath)) as Record<string, unknown>;
  const access = options.secureDirectory === undefined ? {} : loadConfig(options.configPath).nats;
  input.nats = { ...access, servers };
  input.dataDirectory = join(stateDirectory, 'data');
  delete input.$schema;
  if (options.isFounded === true) Object.assign(input, foundedSettings(stateDirectory, input));
  else if (options.shards !== undefined) input.shards = options.shards;
  if (options.nodes !== undefined && options.isFounded !== true) {
    input.nodes = nodesOf(options).map((id, at) => ({ id, zone: `z${at + 1}` }));
    input.replication = options.nodes < 3 ? 1 : 3;
  }
  const path = effectiveConfigOf(stateDirectory);
  writeFileSync(path, `${JSON.stringify(input, null, 2)}\n`);
  return { path, config: loadConfig(path) };
}

/** Starts it all; returns once every process runs (not yet: serves). CONFLICT when one runs already. */
export async function startLocalCluster(
  options: StartOptions,
  env: NodeJS.ProcessEnv,
  ports: LocalPorts = systemPorts,
): Promise<LocalState> {
  const { stateDirectory } = options;
  const { processes } = ports;
  const before = readState(stateDirectory);
  if (before !== undefined && isClusterRunning(before, processes)) {
    throw new RingraftError('CONFLICT', `a local cluster runs already, at ${serverText(before)}`, {
      fields: { natsUrl: serverText(before) },
    });
  }
  if (before !== undefined) await stopLocalCluster(stateDirectory, ports);
  const { nats: given } = loadConfig(options.configPath);
  if (options.fresh) {
    rmSync(join(stateDirectory, 'data'), { recursive: true, force: true });
    forgetMembership(stateDirectory);
    forgetOrigin(stateDirectory);
  }
  mkdirSync(join(stateDirectory, 'logs'), { recursive: true });
  const { secureDirectory } = options;
  const natsServer = findNatsServer(env);
  const plan =
    options.backend === undefined
      ? { brokers: await sharedBrokers(options, natsServer, given.servers), topology: undefined }
      : await planTopology(stateDirectory, nodesOf(options), natsServer, options.backend);
  const servers = plan.brokers.map(({ url }) => url);
  const { path, config } = writeEffectiveConfig(options, servers);
  const { source = options.configPath } = options;
  if (options.isFounded !== true) recordOrigin(stateDirectory, source, loadConfig(options.configPath));
  let state: LocalState = {
    cluster: config.cluster,
    configPath: path,
    source,
    secureDirectory,
    topology: plan.topology,
    brokers: [],
    nodes: [],
    settings: [],
    startedAtMs: Date.now(),
  };
  // The topology is recorded before it is made: what is left of it after a crash can be found.
  createState(stateDirectory, state);
  if (plan.topology !== undefined) {
    const topology = await startFaultServer(stateDirectory, plan.topology, ports);
    changeState(stateDirectory, (now) => ({ ...now, topology }));
    await untilShaped(stateDirectory, topology, ports);
  }
  for (const broker of plan.brokers) state = startBroker(stateDirectory, broker, processes);
  for (const broker of state.brokers) await untilAccepts(stateDirectory, broker, ports);
  for (const id of memberIds(stateDirectory, path)) state = startNode(stateDirectory, id, processes);
  return state;
}

async function killAll({ nodes, brokers }: LocalState, ports: LocalPorts): Promise<void> {
  const targets = [...nodes, ...brokers];
  for (const target of targets) ports.processes.signal(target, 'SIGKILL');
  await untilStopped(ports, targets, stopTimeoutMs);
}

/** Removes the state file, and kills what another command started while the cluster was stopping. */
async function forgetCluster(stateDirectory: string, ports: LocalPorts): Promise<void> {
  const last = removeState(stateDirectory);
  if (last !== undefined) await killAll(last, ports);
}

/** Stops nodes, then nats-server; kills what does not stop in time. How many processes were stopped. */
export async function stopLocalCluster(stateDirectory: string, ports: LocalPorts = systemPorts): Promise<number> {
  const state = readState(stateDirectory);
  if (state === undefined) return 0;
  const { processes } = ports;
  let stopped = 0;
  for (const group of [state.nodes, state.brokers]) {
    stopped += group.filter((target) => processes.signal(target, 'SIGTERM')).length;
    // Whoever was paused hears it only now.
    for (const target of group) if (isPaused(target)) processes.signal(target, 'SIGCONT');
    if (await untilStopped(ports, group, stopTimeoutMs)) continue;
    for (const target of group) processes.signal(target, 'SIGKILL');
    await untilStopped(ports, group, stopTimeoutMs);
  }
  await endTopology(state, ports);
  rmSync(join(stateDirectory, 'faults'), { recursive: true, force: true });
  await forgetCluster(stateDirectory, ports);
  return stopped;
}

/** Ends them all at once: for a cluster whose data nobody wants. */
export async function killLocalCluster(stateDirectory: string, ports: LocalPorts = systemPorts): Promise<void> {
  const state = readState(stateDirectory);
  if (state === undefined) return;
  await killAll(state, ports);
  await endTopology(state, ports);
  await forgetCluster(stateDirectory, ports);
}
