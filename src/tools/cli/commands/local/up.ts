/**
 * kvctl up: bootstraps or restarts the local cluster. An existing cluster keeps the settings that it was bootstrapped
 * with. Options that conflict with them are rejected before anything changes.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isRingraftError, messageOf, pause, RingraftError } from '../../../../base/index.js';
import { parseCount, pluralize } from '../../../../base/text/index.js';
import { loadConfig } from '../../../../protocol/config/index.js';
import {
  type BootstrappedCluster,
  type Connect,
  checkConfigMatchesCluster,
  checkShardAndNodeCounts,
  commandLineFor,
  defaultConfigName,
  findNatsServer,
  installNatsServer,
  isClusterRunning,
  type LocalProcess,
  type LocalState,
  lastSecureDirectory,
  planProxyNetwork,
  prepareStateDirectory,
  readAddress,
  readBootstrappedCluster,
  readState,
  reloadChangedBrokers,
  type StartOptions,
  saveAddress,
  serverUrlsText,
  startLocalCluster,
  startMissingNodes,
  stopLocalCluster,
  waitUntilReady,
  withStartLock,
} from '../../../local-cluster/index.js';
import { fileNames } from '../../../security/index.js';
import { type Gauge, startProgressGauge, write } from '../../../terminal/index.js';
import { type Arguments, choice, flag, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { SetupError } from '../../frame/failure.js';
import { countFrom } from '../../options/parsers.js';
import { engineLine } from '../../output/engine-lines.js';
import { writeInitialConfig } from '../setup/initial-config.js';
import { localJetStreamSettings, securedJetStreamNote } from '../setup/jetstream-access.js';
import { addressNotes, configuredPortOf, defaultPortOf, preferredPorts } from './local-address.js';
import { chooseSecureDirectory, type SecurityRequest } from './local-security.js';

/** Progress is shown only after this delay, which a normal start does not reach. */
const progressDelayMs = 3000;
/**
 * The wait after a failed start before counting the running nodes. Nodes that fail for the same reason exit shortly
 * after one another.
 */
const waitAfterFailedStartMs = 1000;

function parsePort(text: string): number {
  const port = parseCount(text, '--port', 0);
  if (port <= 65_535) return port;
  throw new RingraftError('BAD_REQUEST', `--port must be at most 65535, not ${port}`);
}

const topologies = ['single', 'clustered'] as const;

/** The requested options. A field is undefined if its option was not given. */
type UpOptions = SecurityRequest & {
  readonly port: number | undefined;
  readonly nodes: number | undefined;
  readonly shards: number | undefined;
  readonly fresh: boolean;
  readonly topology: (typeof topologies)[number] | undefined;
  /** The port that a new cluster tries first, or 0. */
  readonly firstPort: number;
};

function parseUpOptions(context: Context, args: UpArgs): Omit<UpOptions, 'defaultConfig'> {
  const { secure } = args;
  if (secure && context.args.config !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      '--secure cannot be combined with --config, because the directory has its own configuration',
    );
  }
  return {
    port: args.port,
    firstPort: defaultPortOf(context),
    nodes: args.nodes,
    shards: args.shards,
    fresh: args.fresh,
    config: context.args.config === undefined ? undefined : context.configPath,
    secure,
    topology: args.topology,
  };
}

function refuseExistingNats(directory: string): void {
  if (!existsSync(join(directory, fileNames.accountUsers)) || existsSync(join(directory, fileNames.server))) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `${directory} has the logins for an existing NATS, so it cannot secure a local cluster. Start each node with kvd, or use --no-secure`,
  );
}

/** A login of a secured local cluster in `--config` selects that cluster. It does not describe a new one. */
function contextOfLogin(baseContext: Context, args: UpArgs): Context | undefined {
  const { config, stateDir } = baseContext.args;
  if (config === undefined || stateDir !== undefined || args.fresh || existsSync(baseContext.ownStateDirectory))
    return undefined;
  const plainContext = baseContext.withoutConfig();
  return lastSecureDirectory(plainContext.stateDirectory) === dirname(baseContext.configPath)
    ? plainContext
    : undefined;
}

/**
 * A script that runs `kvctl up` goes on to change and to stop that cluster. So unlike other commands, `up` takes a
 * parent's cluster only if one of its logins names it.
 */
function selectClusterContext(baseContext: Context, args: UpArgs): Context {
  const loginContext = contextOfLogin(baseContext, args);
  if (loginContext !== undefined) return loginContext;
  const { stateDirectory, ownStateDirectory, upCommand, io } = baseContext;
  if (stateDirectory === ownStateDirectory) return baseContext;
  io.err.write(
    `note: this starts a separate cluster in ${ownStateDirectory}. If you meant the one in ${stateDirectory}, run \`${upCommand}\`\n`,
  );
  return baseContext.withoutParentSearch();
}

/** Throws CONFLICT if the requested options differ from those of the running cluster. */
function checkMatchesRunning(
  state: LocalState,
  bootstrapped: BootstrappedCluster | undefined,
  requested: UpOptions,
): void {
  const throwConflict = (detail: string): never => {
    throw new RingraftError(
      'CONFLICT',
      `a local cluster is already running ${detail}. Stop it first with \`kvctl down\``,
    );
  };
  const { port, secure, topology, fresh, config } = requested;
  if (secure !== undefined && (state.secureDirectory ?? false) !== secure) {
    throwConflict(
      state.secureDirectory === undefined ? 'without security' : `with the keys in ${state.secureDirectory}`,
    );
  }
  if (fresh) throwConflict('here, and --fresh would delete its data');
  if (port !== undefined && port !== 0 && state.brokers.every(({ url }) => Number(new URL(url).port) !== port)) {
    throwConflict(`at ${serverUrlsText(state)}`);
  }
  const isClustered = state.topology !== undefined;
  if (topology !== undefined && isClustered !== (topology === 'clustered'))
    throwConflict(isClustered ? 'with a nats-server for each node' : 'with one nats-server');
  if (bootstrapped === undefined) return;
  checkShardAndNodeCounts(bootstrapped, requested);
  if (config !== undefined) checkConfigMatchesCluster(bootstrapped, config, config === state.source);
}

/**
 * Waits until the cluster is ready, and shows what it waits for if that takes unusually long. Then lists the nodes that
 * do not use RocksDB.
 */
async function untilReadyWithProgress(context: Context, state: LocalState): Promise<void> {
  const { clock, io } = context;
  const startedMs = clock.nowMs();
  let gauge: Gauge | undefined;
  const showProgress = (waitingFor: string): void => {
    if (clock.nowMs() - startedMs < progressDelayMs) return;
    gauge ??= startProgressGauge(io, 'waiting', '');
    gauge.show(0, undefined, waitingFor);
  };
  const connect: Connect = (local, timeoutMs) => context.connectLocal(local, timeoutMs);
  const statuses = await waitUntilReady(context.stateDirectory, state, connect, context, showProgress).finally(() =>
    gauge?.stop(),
  );
  io.err.write(engineLine(statuses.map(({ nodeId, engine }) => ({ id: nodeId, engine }))));
}

async function applyChangedLogins(context: Context, state: LocalState): Promise<void> {
  const { io, stateDirectory } = context;
  const reload = await reloadChangedBrokers(stateDirectory, state, context);
  if (reload === undefined) return;
  const { path, problem } = reload;
  const restartCommand = commandLineFor(
    stateDirectory,
    'down',
    state.topology === undefined ? 'up' : 'up --topology clustered',
  );
  io.err.write(
    problem === undefined
      ? `reloaded nats-server, because ${path} has changed\n`
      : `warning: nats-server has not applied ${path}: ${problem}. To restart it, run \`${restartCommand}\`\n`,
  );
}

/**
 * If a cluster is running, checks it against the requested options, applies changed logins and starts its stopped nodes.
 * Returns undefined if none is running.
 */
async function restartStoppedNodes(
  context: Context,
  bootstrapped: BootstrappedCluster | undefined,
  requested: UpOptions,
): Promise<LocalState | undefined> {
  const { io, stateDirectory, processes } = context;
  const existingState = readState(stateDirectory);
  if (existingState !== undefined && isClusterRunning(existingState, processes))
    checkMatchesRunning(existingState, bootstrapped, requested);
  const restartResult = startMissingNodes(stateDirectory, processes);
  if (restartResult === undefined) return undefined;
  const { state, started } = restartResult;
  io.err.write(`the local cluster "${state.cluster}" is already running at ${serverUrlsText(state)}\n`);
  await applyChangedLogins(context, state);
  if (started.length === 0) return state;
  io.err.write(`starting ${started.join(', ')} again ...\n`);
  await untilReadyWithProgress(context, state);
  return state;
}

/** Returns the configuration path for a new cluster. Writes a default configuration if the user has none. */
function ensureDefaultConfig(context: Context, { defaultConfig, nodes }: UpOptions): string {
  const { stateDirectory, io } = context;
  if (existsSync(defaultConfig)) return defaultConfig;
  io.err.write(`creating a new cluster, with its data in ${stateDirectory}\n`);
  return writeInitialConfig(context, nodes);
}

/** An existing cluster starts with the settings that it was bootstrapped with, a new one with the requested options. */
function startOptions(
  context: Context,
  bootstrapped: BootstrappedCluster | undefined,
  requested: UpOptions,
): StartOptions {
  const { topology, port = 0, nodes, shards, config, defaultConfig } = requested;
  const secureDirectory = chooseSecureDirectory(context, requested, bootstrapped?.source);
  const isSecured = secureDirectory !== undefined;
  if (isSecured) refuseExistingNats(secureDirectory);
  const source =
    config ?? bootstrapped?.source ?? (isSecured ? defaultConfig : ensureDefaultConfig(context, requested));
  const configPath = isSecured ? join(secureDirectory, fileNames.nodes) : source;
  if (bootstrapped !== undefined) {
    checkShardAndNodeCounts(bootstrapped, requested);
    checkConfigMatchesCluster(bootstrapped, configPath, isSecured || source === bootstrapped.source);
  }
  return {
    configPath,
    source,
    secureDirectory,
    stateDirectory: context.stateDirectory,
    port,
    nodes,
    shards,
    fresh: requested.fresh,
    isBootstrapped: bootstrapped !== undefined,
    planNetwork: topology === 'clustered' ? planProxyNetwork : undefined,
    addedSettings: isSecured ? undefined : localJetStreamSettings(loadConfig(configPath)),
  };
}

/**
 * Cleans up after a failed start. An existing cluster with a running majority is left running, because it can serve.
 * Otherwise all processes are stopped.
 */
async function cleanUpFailedStart(context: Context, isBootstrapped: boolean): Promise<void> {
  const { stateDirectory, processes, clock, io } = context;
  await pause(clock, waitAfterFailedStartMs);
  const nodes = readState(stateDirectory)?.nodes ?? [];
  const runningIds = nodes.filter((node) => processes.isRunning(node)).map(({ id }) => id);
  if (!isBootstrapped || 2 * runningIds.length <= nodes.length) {
    await stopLocalCluster(stateDirectory, context);
    return;
  }
  io.err.write(
    `still running: ${runningIds.join(', ')}. Check the cluster with \`kvctl status\`, or stop it with \`kvctl down\`\n`,
  );
}

/** Starts the processes at the cluster's last address if that is free, and saves the address. */
async function startAtAddress(context: Context, options: StartOptions, { port, firstPort }: UpOptions) {
  const { stateDirectory, secureDirectory } = options;
  const configuredPort = secureDirectory === undefined ? undefined : configuredPortOf(secureDirectory);
  const portChoice = { port, firstPort, savedAddress: readAddress(stateDirectory), configuredPort };
  const state = await startLocalCluster(
    { ...options, preferredPorts: preferredPorts(portChoice) },
    process.env,
    context,
  );
  saveAddress(stateDirectory, state, configuredPort);
  return { state, notes: addressNotes(portChoice, state, stateDirectory) };
}

/** The code UNREACHABLE would make a person look for a server that is down. A script gets it, as a code to act on. */
function requireNatsServer({ io, wantsJson }: Context): void {
  try {
    findNatsServer(process.env);
  } catch (cause) {
    throw io.err.isTTY === true && !wantsJson ? new SetupError(messageOf(cause), { cause }) : cause;
  }
}

async function startAllProcesses(
  context: Context,
  args: UpArgs,
  bootstrapped: BootstrappedCluster | undefined,
  requested: UpOptions,
): Promise<LocalState> {
  if (args.installNats) await installNatsServer(process.env, (text) => context.io.err.write(`${text}\n`));
  // This precedes everything that is started or written.
  requireNatsServer(context);
  const options = startOptions(context, bootstrapped, requested);
  try {
    const { state, notes } = await startAtAddress(context, options, requested);
    for (const note of notes) context.io.err.write(`note: ${note}\n`);
    const { brokers, nodes } = state;
    const serversText = brokers.length === 1 ? 'nats-server' : `${brokers.length} nats-servers`;
    context.io.err.write(`starting ${serversText} and ${pluralize(nodes.length, 'node')} ...\n`);
    await untilReadyWithProgress(context, state);
    const { secureDirectory, configPath } = state;
    if (secureDirectory !== undefined)
      context.io.err.write(securedJetStreamNote(loadConfig(configPath), secureDirectory));
    context.io.err.write(`the cluster "${state.cluster}" is ready\n`);
    return state;
  } catch (error) {
    // After CONFLICT the running processes were not started by this command, so leave them alone.
    if (!isRingraftError(error, 'CONFLICT')) await cleanUpFailedStart(context, options.isBootstrapped === true);
    throw error;
  }
}

/** Waits for any other `kvctl up` of this cluster, and then starts what is still missing. */
function startExclusively(context: Context, args: UpArgs, requested: UpOptions): Promise<LocalState> {
  const { io, stateDirectory } = context;
  let hasWaited = false;
  const onWait = ({ pid }: LocalProcess): void => {
    if (!hasWaited) io.err.write('waiting for another `kvctl up` ...\n');
    hasWaited = true;
    if (io.signal.aborted) throw new RingraftError('BUSY', `process ${pid} is starting the local cluster`);
  };
  // This precedes the lock file, because only an empty directory is ignored as a whole.
  prepareStateDirectory(stateDirectory);
  return withStartLock(stateDirectory, onWait, async () => {
    const bootstrapped = requested.fresh ? undefined : readBootstrappedCluster(stateDirectory, requested.defaultConfig);
    return (
      (await restartStoppedNodes(context, bootstrapped, requested)) ??
      (await startAllProcesses(context, args, bootstrapped, requested))
    );
  });
}

const upArgs = {
  port: option('Port of nats-server; 0 picks a free one [default: the last one, at first 4222 if it is free]', {
    parse: parsePort,
  }),
  nodes: option('Number of nodes, overriding the configuration', { parse: countFrom(1) }),
  shards: option('Number of shards, overriding the configuration', { parse: countFrom(1) }),
  secure: option(
    'Use the keys and permissions that `kvctl init --secure` wrote to this directory; --no-secure uses none [default: those of the last start]',
    { isNegatable: true, parse: (text) => text !== 'false' && resolve(text) },
  ),
  topology: choice('One shared nats-server, or one per node so that `kvctl fault` can partition them', topologies, {
    defaultDescription: '"single"',
  }),
  installNats: flag('Install nats-server first if it is missing (apt, brew)'),
  fresh: flag('Delete the data of the previous cluster first'),
  foreground: flag('Run in the foreground, and stop the cluster at Ctrl-C'),
};

type UpArgs = Arguments<typeof upArgs>;

export const up = defineCommand({
  name: 'up',
  describe: 'Start a local cluster: a nats-server and three nodes, or the nodes of the configuration',
  args: upArgs,
  examples: [
    ['kvctl up', 'start three nodes in the background, or the stopped nodes of a running cluster'],
    ['kvctl up --secure keys', 'start a secured cluster, or make a running one apply changed logins'],
    ['kvctl up --nodes 5 --shards 64 --fresh', 'start a larger, empty cluster'],
    ['kvctl up --topology clustered --nodes 5', 'start a cluster for partition tests'],
  ],
  async run(baseContext, args) {
    const context = selectClusterContext(baseContext, args);
    const requested = parseUpOptions(context, args);
    const { io, stateDirectory, ownStateDirectory, configPath } = context;
    const defaultConfig =
      stateDirectory === ownStateDirectory ? configPath : join(dirname(stateDirectory), defaultConfigName);
    const state = await startExclusively(context, args, { ...requested, defaultConfig });
    await write(io.out, `${serverUrlsText(state)}\n`);
    // Print the hint only on a terminal. Scripts want just the address.
    if (io.out.isTTY === true) io.err.write('`kvctl ui` starts the web console\n');
    if (!args.foreground) return;
    io.err.write('press Ctrl-C to stop the cluster\n');
    await context.waitForInterrupt();
    await stopLocalCluster(stateDirectory, context);
  },
});
