/**
 * Starts and stops a cluster on this machine: nats-server and the nodes of a configuration, as detached processes that
 * outlive the command.
 *
 * Invariants:
 * 1. Every started process is recorded in `cluster.json` before anything waits for it.
 * 2. A process is signalled only if its id has not been reused.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { RingraftError, readTextFile } from '../../base/index.js';
import { type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import type { PreferredPorts } from './address.js';
import { bootstrapSettings, recordOrigin, removeOrigin } from './bootstrap-settings.js';
import { type BrokerPlan, planBrokerCluster } from './broker-cluster.js';
import { startBroker, waitUntilAccepting, waitUntilOwnsPort, withPortsFile } from './brokers.js';
import { removeMembership } from './membership.js';
import { findNatsServer } from './nats-server.js';
import { isClusterRunning, memberNodeIds, startNode } from './nodes.js';
import { effectiveConfigPathOf, makePrivateDirectory, writePrivateFile } from './paths.js';
import { isPaused } from './process-info.js';
import { type LocalSystem, realSystem, waitUntilStopped } from './processes.js';
import { planSingleBroker } from './single-broker.js';
import { changeState, createState, type LocalState, readState, removeState, serverUrlsText } from './state.js';
import { type PlanNetwork, planTopology, startFaultServer, tearDownTopology, waitForFaultServer } from './topology.js';

const stopTimeoutMs = 20_000;

export type StartOptions = {
  readonly configPath: string;
  readonly stateDirectory: string;
  /** The port of nats-server. 0 chooses a free one or, in a secured cluster, the configured one. */
  readonly port: number;
  /** Ports to use instead of arbitrary free ones, if they are free. */
  readonly preferredPorts?: PreferredPorts | undefined;
  readonly nodes?: number | undefined;
  readonly shards?: number | undefined;
  /** Whether to delete the data of an earlier cluster first. */
  readonly fresh: boolean;
  /**
   * Whether an earlier cluster's data exists. That cluster keeps its bootstrap settings, whatever the configuration
   * says.
   */
  readonly isBootstrapped?: boolean;
  /** The configuration file as the user knows it. The default is `configPath`. */
  readonly source?: string;
  /** The directory written by `kvctl init --secure`. It contains the configuration file. */
  readonly secureDirectory?: string | undefined;
  /** If set, each node gets its own broker, and this plans the links between them. Otherwise the nodes share `brokers`. */
  readonly planNetwork?: PlanNetwork | undefined;
  /** The number of shared brokers, 1 by default. Several form a NATS cluster on free ports. */
  readonly brokers?: number | undefined;
  /** If false, the nodes do not use the leafnode ports of shared brokers. */
  readonly hasLeafLinks?: boolean;
  /** Settings for the nodes, which override those of the file. */
  readonly addedSettings?: Readonly<Record<string, unknown>> | undefined;
};

/** Returns the members of an existing cluster. A new one has the nodes of the configuration, unless `nodes` gives a count. */
function nodeIdsToStart({ configPath, stateDirectory, nodes, isBootstrapped }: StartOptions): readonly string[] {
  if (isBootstrapped === true) return memberNodeIds(stateDirectory, effectiveConfigPathOf(stateDirectory));
  if (nodes !== undefined) return Array.from({ length: nodes }, (_, index) => `n${index + 1}`);
  return loadConfig(configPath).nodes.map(({ id }) => id);
}

/** Plans the brokers that all nodes share. */
async function planSharedBrokers(
  options: StartOptions,
  natsServer: string,
  providedConfig: ClusterConfig,
): Promise<readonly BrokerPlan[]> {
  const { stateDirectory, brokers = 1, hasLeafLinks = true } = options;
  const plans =
    brokers === 1
      ? [await planSingleBroker(options, natsServer, providedConfig)]
      : await planBrokerCluster(stateDirectory, brokers, natsServer);
  return hasLeafLinks ? plans : plans.map((plan) => ({ ...plan, leafUrl: undefined }));
}

/**
 * Writes the effective configuration: the user's, with this machine's servers and data directory, and the options
 * applied.
 */
function writeEffectiveConfig(
  options: StartOptions,
  brokers: readonly BrokerPlan[],
): { path: string; config: ClusterConfig } {
  const { stateDirectory } = options;
  const input: Record<string, unknown> = { ...JSON.parse(readTextFile(options.configPath)), ...options.addedSettings };
  const natsLoginSettings = options.secureDirectory === undefined ? {} : loadConfig(options.configPath).nats;
  input.nats = { ...natsLoginSettings, servers: brokers.map(({ url }) => url) };
  const leafUrls = brokers.flatMap(({ leafUrl }) => leafUrl ?? []);
  input.jetstreamLeafServers = leafUrls.length > 0 ? leafUrls : undefined;
  input.dataDirectory = join(stateDirectory, 'data');
  delete input.$schema;
  if (options.isBootstrapped === true) Object.assign(input, bootstrapSettings(stateDirectory, input));
  else if (options.shards !== undefined) input.shards = options.shards;
  if (options.nodes !== undefined && options.isBootstrapped !== true) {
    input.nodes = nodeIdsToStart(options).map((id, index) => ({ id, zone: `z${index + 1}` }));
    input.replication = options.nodes < 3 ? 1 : 3;
  }
  const path = effectiveConfigPathOf(stateDirectory);
  // The user's file may have passwords, such as those of `remotes`.
  writePrivateFile(path, `${JSON.stringify(input, null, 2)}\n`);
  return { path, config: loadConfig(path) };
}

/**
 * Starts all processes, and returns before the cluster is ready. Throws CONFLICT if a local cluster is already running.
 */
export async function startLocalCluster(
  options: StartOptions,
  env: NodeJS.ProcessEnv,
  system: LocalSystem = realSystem,
): Promise<LocalState> {
  const { stateDirectory } = options;
  const { processes } = system;
  const previousState = readState(stateDirectory);
  if (previousState !== undefined && isClusterRunning(previousState, processes)) {
    throw new RingraftError('CONFLICT', `a local cluster is already running at ${serverUrlsText(previousState)}`, {
      fields: { natsUrl: serverUrlsText(previousState) },
    });
  }
  if (previousState !== undefined) await stopLocalCluster(stateDirectory, system);
  const providedConfig = loadConfig(options.configPath);
  if (options.fresh) {
    rmSync(join(stateDirectory, 'data'), { recursive: true, force: true });
    removeMembership(stateDirectory);
    removeOrigin(stateDirectory);
  }
  makePrivateDirectory(join(stateDirectory, 'data'));
  mkdirSync(join(stateDirectory, 'logs'), { recursive: true });
  const { secureDirectory, preferredPorts } = options;
  const natsServer = findNatsServer(env);
  const plan =
    options.planNetwork === undefined
      ? { brokers: await planSharedBrokers(options, natsServer, providedConfig), topology: undefined }
      : await planTopology(
          stateDirectory,
          nodeIdsToStart(options),
          natsServer,
          options.planNetwork,
          secureDirectory,
          preferredPorts,
        );
  const { path, config } = writeEffectiveConfig(options, plan.brokers);
  const { source = options.configPath } = options;
  if (options.isBootstrapped !== true) recordOrigin(stateDirectory, source, loadConfig(options.configPath));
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
  // The state is recorded before any process starts, so that the leftovers can be found after a crash.
  createState(stateDirectory, state);
  if (plan.topology !== undefined) {
    const topology = startFaultServer(stateDirectory, plan.topology, system);
    changeState(stateDirectory, (currentState) => ({ ...currentState, topology }));
    await waitForFaultServer(stateDirectory, topology, system);
  }
  for (const broker of plan.brokers)
    state = startBroker(stateDirectory, withPortsFile(stateDirectory, broker), processes);
  for (const broker of preferredPorts === undefined ? [] : state.brokers) {
    if (await waitUntilOwnsPort(stateDirectory, broker, system)) continue;
    // Another program has probably taken a preferred port. No node has been started, so none has connected to it.
    return startLocalCluster({ ...options, preferredPorts: undefined }, env, system);
  }
  for (const broker of state.brokers) await waitUntilAccepting(stateDirectory, broker, system);
  for (const id of memberNodeIds(stateDirectory, path)) state = startNode(stateDirectory, id, processes);
  return state;
}

async function killAll({ nodes, brokers }: LocalState, system: LocalSystem): Promise<void> {
  const targets = [...nodes, ...brokers];
  for (const target of targets) system.processes.signal(target, 'SIGKILL');
  await waitUntilStopped(system, targets, stopTimeoutMs);
}

/** Removes the state file, and kills what another command started while the cluster was stopping. */
async function removeClusterState(stateDirectory: string, system: LocalSystem): Promise<void> {
  const lastState = removeState(stateDirectory);
  if (lastState !== undefined) await killAll(lastState, system);
}

/**
 * Stops the nodes and then nats-server, and kills any that do not stop in time. Returns the number of stopped
 * processes.
 */
export async function stopLocalCluster(stateDirectory: string, system: LocalSystem = realSystem): Promise<number> {
  const state = readState(stateDirectory);
  if (state === undefined) return 0;
  const { processes } = system;
  let stoppedCount = 0;
  for (const group of [state.nodes, state.brokers]) {
    stoppedCount += group.filter((target) => processes.signal(target, 'SIGTERM')).length;
    // A paused process handles SIGTERM only after it is continued.
    for (const target of group) if (isPaused(target)) processes.signal(target, 'SIGCONT');
    if (await waitUntilStopped(system, group, stopTimeoutMs)) continue;
    for (const target of group) processes.signal(target, 'SIGKILL');
    await waitUntilStopped(system, group, stopTimeoutMs);
  }
  await tearDownTopology(state, system);
  rmSync(join(stateDirectory, 'faults'), { recursive: true, force: true });
  await removeClusterState(stateDirectory, system);
  return stoppedCount;
}

/** Kills all processes at once. Use it only for a cluster whose data is no longer needed. */
export async function killLocalCluster(stateDirectory: string, system: LocalSystem = realSystem): Promise<void> {
  const state = readState(stateDirectory);
  if (state === undefined) return;
  await killAll(state, system);
  await tearDownTopology(state, system);
  await removeClusterState(stateDirectory, system);
}
