/**
 * kvctl up: bootstraps or restarts the local cluster. An existing cluster keeps the settings that it was bootstrapped
 * with. Options that conflict with them are rejected before anything changes.
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { isRingraftError, pause, RingraftError } from '../../../base/index.js';
import { counted, parseCount, shellWord } from '../../../base/text/index.js';
import { loadConfig } from '../../../protocol/config/index.js';
import {
  type Backend,
  type BootstrappedCluster,
  backends,
  type Connect,
  checkCounts,
  checkFile,
  commandLineFor,
  defaultConfigName,
  findNatsServer,
  installNatsServer,
  isClusterRunning,
  isSecuredDirectory,
  type LocalProcess,
  type LocalState,
  prepareStateDirectory,
  readAddress,
  readBootstrappedCluster,
  readState,
  type StartOptions,
  saveAddress,
  serverText,
  startLocalCluster,
  startMissingNodes,
  stopLocalCluster,
  untilReady,
  withStartLock,
} from '../../local-cluster/index.js';
import { fileNames } from '../../security/index.js';
import { exitCodes, type Gauge, startGauge, write } from '../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import { engineLine } from '../parts/engine-line.js';
import { writeFirstConfig } from '../parts/first-config.js';
import { localJetStreamSettings, securedJetStreamNote } from '../parts/jetstream-access.js';
import { addressNotes, configuredPortOf, firstPortOf, preferredPorts } from '../parts/local-address.js';

const longMs = 3_600_000;
/** Progress is shown only after this delay, which a normal start does not reach. */
const progressDelayMs = 3000;
/**
 * The wait after a failed start before counting the running nodes. Nodes that fail for the same reason exit shortly
 * after one another.
 */
const failureSettleMs = 1000;

const count = (args: Arguments, name: string, min: number): number | undefined => {
  const given = optionalText(args, name);
  return given === undefined ? undefined : parseCount(given, `--${name}`, min);
};

const topologies = ['single', 'clustered'] as const;

/** The requested options. A field is undefined if its option was not given. */
type Wanted = {
  readonly port: number | undefined;
  readonly nodes: number | undefined;
  readonly shards: number | undefined;
  readonly fresh: boolean;
  readonly config: string | undefined;
  readonly secureDirectory: string | undefined;
  readonly topology: (typeof topologies)[number] | undefined;
  readonly backend: Backend | undefined;
  /** The port that a new cluster tries first, or 0. */
  readonly firstPort: number;
  /** The configuration file to use if it exists and no other is named. */
  readonly usualConfig: string;
};

function wantedBy(context: Context, args: Arguments): Omit<Wanted, 'usualConfig'> {
  const secure = optionalText(args, 'secure');
  if (secure !== undefined && context.args.config !== undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      '--secure cannot be combined with --config, because the directory has its own configuration',
    );
  }
  const topology = args.topology as Wanted['topology'];
  const backend = args.backend as Backend | undefined;
  if (topology !== 'clustered' && backend === 'netns') {
    throw new RingraftError('BAD_REQUEST', '--backend requires --topology clustered');
  }
  if (backend === 'netns' && secure !== undefined) throw netnsIsOpen();
  const port = count(args, 'port', 0);
  if (port !== undefined && port > 65_535)
    throw new RingraftError('BAD_REQUEST', `--port must be at most 65535, not ${port}`);
  return {
    port,
    firstPort: firstPortOf(context),
    nodes: count(args, 'nodes', 1),
    shards: count(args, 'shards', 1),
    fresh: flag(args, 'fresh'),
    config: context.args.config === undefined ? undefined : context.configPath,
    secureDirectory: secure === undefined ? undefined : resolve(secure),
    topology,
    backend,
  };
}

/** The server's certificate does not cover the addresses of the namespaces. */
const netnsIsOpen = (): RingraftError =>
  new RingraftError('BAD_REQUEST', '--backend netns cannot run a secured cluster. Use --backend proxy');

/** Returns the directory with the keys of the last cluster. Damaged files must not prevent a new cluster. */
function lastSecureDirectory({ stateDirectory, configPath }: Context): string | undefined {
  try {
    return readBootstrappedCluster(stateDirectory, configPath)?.secureDirectory;
  } catch {
    return undefined;
  }
}

/** A login of a secured local cluster in `--config` selects that cluster. It does not describe a new one. */
function withoutLogin(given: Context, args: Arguments): Context {
  const { config, stateDir } = given.args;
  if (config === undefined || stateDir !== undefined || flag(args, 'fresh') || existsSync(given.ownStateDirectory))
    return given;
  const plain = given.withoutConfig();
  return lastSecureDirectory(plain) === dirname(given.configPath) ? plain : given;
}

/**
 * In a subdirectory, only a plain `kvctl up` starts the cluster of a parent. Options that describe a cluster create one
 * in the working directory, so that `--fresh` never deletes the data of another, and `--foreground` never stops it.
 */
function contextFor(given: Context, wanted: Omit<Wanted, 'usualConfig'>, isForeground: boolean): Context {
  const { stateDirectory, ownStateDirectory, io } = given;
  if (stateDirectory === ownStateDirectory) return given;
  const { port, nodes, shards, config, secureDirectory, topology, fresh } = wanted;
  const options = [port, nodes, shards, config, secureDirectory, topology, given.args.cluster];
  if (!fresh && !isForeground && options.every((option) => option === undefined)) {
    io.err.write(`using the local cluster in ${stateDirectory}. For a separate one here, run \`kvctl init\` first\n`);
    return given;
  }
  const project = dirname(stateDirectory);
  io.err.write(
    `note: this starts a separate cluster. To apply these options to the one in ${project}, run the command there\n`,
  );
  return given.withoutSearch();
}

/** Throws CONFLICT if the requested options differ from those of the running cluster. */
function checkRunning(state: LocalState, founded: BootstrappedCluster | undefined, wanted: Wanted): void {
  const refuse = (what: string): never => {
    throw new RingraftError(
      'CONFLICT',
      `a local cluster is already running ${what}. Stop it first with \`kvctl down\``,
    );
  };
  const { port, secureDirectory, topology, backend = 'proxy', fresh, config } = wanted;
  if (secureDirectory !== undefined && state.secureDirectory !== secureDirectory) {
    refuse(state.secureDirectory === undefined ? 'without security' : `with the keys in ${state.secureDirectory}`);
  }
  if (fresh) refuse('here, and --fresh would delete its data');
  if (port !== undefined && port !== 0 && state.brokers.every(({ url }) => Number(new URL(url).port) !== port)) {
    refuse(`at ${serverText(state)}`);
  }
  const running = state.topology?.backend;
  if (topology !== undefined && running !== (topology === 'clustered' ? backend : undefined)) {
    refuse(running === undefined ? 'with one nats-server' : `with a nats-server for each node (${running})`);
  }
  if (founded === undefined) return;
  checkCounts(founded, wanted);
  if (config !== undefined) checkFile(founded, config, config === state.source);
}

/**
 * Waits until the cluster is ready, and shows what it waits for if that takes unusually long. Then lists the nodes that
 * do not use RocksDB.
 */
async function untilReadyWithProgress(context: Context, state: LocalState): Promise<void> {
  const { clock, io } = context;
  const startedMs = clock.nowMs();
  let gauge: Gauge | undefined;
  const say = (missing: string): void => {
    if (clock.nowMs() - startedMs < progressDelayMs) return;
    gauge ??= startGauge(io, 'waiting', '');
    gauge.show(0, undefined, missing);
  };
  const connect: Connect = (local, timeoutMs) => context.connectLocal(local, timeoutMs);
  const statuses = await untilReady(context.stateDirectory, state, connect, context, say).finally(() => gauge?.stop());
  io.err.write(engineLine(statuses.map(({ nodeId, engine }) => ({ id: nodeId, engine }))));
}

/**
 * If a cluster is running, checks it against the requested options and starts its stopped nodes. Returns undefined if
 * none is running.
 */
async function startAgain(
  context: Context,
  founded: BootstrappedCluster | undefined,
  wanted: Wanted,
): Promise<LocalState | undefined> {
  const { io, stateDirectory, processes } = context;
  const running = readState(stateDirectory);
  if (running !== undefined && isClusterRunning(running, processes)) checkRunning(running, founded, wanted);
  const found = startMissingNodes(stateDirectory, processes);
  if (found === undefined) return undefined;
  const { state, started } = found;
  io.err.write(`the local cluster "${state.cluster}" is already running at ${serverText(state)}\n`);
  if (started.length === 0) return state;
  io.err.write(`starting ${started.join(', ')} again ...\n`);
  await untilReadyWithProgress(context, state);
  return state;
}

/** Returns the configuration path for a new cluster. Writes a default configuration if the user has none. */
function defaultConfigPath(context: Context, args: Arguments, usualConfig: string): string {
  const { stateDirectory, io } = context;
  if (existsSync(usualConfig)) return usualConfig;
  io.err.write(`creating a new cluster, with its data in ${stateDirectory}\n`);
  return writeFirstConfig(context, args);
}

/** An existing cluster starts with the settings that it was bootstrapped with, a new one with the requested options. */
function startOptions(
  context: Context,
  args: Arguments,
  founded: BootstrappedCluster | undefined,
  wanted: Wanted,
): StartOptions {
  const { topology, backend = 'proxy', port = 0, nodes, shards, config, usualConfig } = wanted;
  const secureDirectory = wanted.secureDirectory ?? (config === undefined ? founded?.secureDirectory : undefined);
  if (backend === 'netns' && secureDirectory !== undefined) throw netnsIsOpen();
  const isSecured = secureDirectory !== undefined;
  const source = config ?? founded?.source ?? (isSecured ? usualConfig : defaultConfigPath(context, args, usualConfig));
  const configPath = isSecured ? join(secureDirectory, fileNames.nodes) : source;
  if (founded !== undefined) {
    checkCounts(founded, wanted);
    checkFile(founded, configPath, isSecured || source === founded.source);
  }
  return {
    configPath,
    source,
    secureDirectory,
    stateDirectory: context.stateDirectory,
    port,
    nodes,
    shards,
    fresh: wanted.fresh,
    isFounded: founded !== undefined,
    backend: topology === 'clustered' ? backend : undefined,
    addedSettings: isSecured ? undefined : localJetStreamSettings(loadConfig(configPath)),
  };
}

/**
 * Cleans up after a failed start. An existing cluster with a running majority is left running, because it can serve.
 * Otherwise all processes are stopped.
 */
async function leaveOrStop(context: Context, isFounded: boolean): Promise<void> {
  const { stateDirectory, processes, clock, io } = context;
  await pause(clock, failureSettleMs);
  const nodes = readState(stateDirectory)?.nodes ?? [];
  const running = nodes.filter((node) => processes.isRunning(node)).map(({ id }) => id);
  if (!isFounded || 2 * running.length <= nodes.length) {
    await stopLocalCluster(stateDirectory, context);
    return;
  }
  io.err.write(
    `still running: ${running.join(', ')}. Check the cluster with \`kvctl status\`, or stop it with \`kvctl down\`\n`,
  );
}

/** Returns a warning if the cluster will be less protected than the user may expect. */
function securityWarning(options: StartOptions, lastKeys: string | undefined): string | undefined {
  const { secureDirectory, stateDirectory, configPath, backend, fresh } = options;
  if (secureDirectory !== undefined) {
    return backend && 'the routes between the nats-servers need no login, so use --topology clustered only for tests';
  }
  const keys = isSecuredDirectory(dirname(configPath)) ? dirname(configPath) : lastKeys;
  if (keys === undefined) return undefined;
  const restart = (up: string): string => commandLineFor(stateDirectory, 'down', `${up} --secure ${shellWord(keys)}`);
  return fresh && lastKeys !== undefined
    ? `the new cluster is NOT secured, unlike the previous one. To keep security, run \`${restart('up --fresh')}\``
    : `with --config, the cluster is not secured. To secure it, run \`${restart('up')}\``;
}

/** Starts the processes at the cluster's last address if that is free, and saves the address. */
async function startAtAddress(context: Context, options: StartOptions, { port, firstPort }: Wanted) {
  const { stateDirectory, secureDirectory } = options;
  const configuredPort = secureDirectory === undefined ? undefined : configuredPortOf(secureDirectory);
  const choice = { port, firstPort, saved: readAddress(stateDirectory), configuredPort };
  const state = await startLocalCluster({ ...options, preferred: preferredPorts(choice) }, process.env, context);
  saveAddress(stateDirectory, state, configuredPort);
  return { state, notes: addressNotes(choice, state, stateDirectory) };
}

async function startFresh(
  context: Context,
  args: Arguments,
  founded: BootstrappedCluster | undefined,
  wanted: Wanted,
): Promise<LocalState> {
  if (flag(args, 'installNats')) await installNatsServer(process.env, (text) => context.io.err.write(`${text}\n`));
  // Throws if nats-server is missing, before anything is started or written.
  findNatsServer(process.env);
  const lastKeys = lastSecureDirectory(context);
  const options = startOptions(context, args, founded, wanted);
  const warning = securityWarning(options, lastKeys);
  if (warning !== undefined) context.io.err.write(`warning: ${warning}\n`);
  try {
    const { state, notes } = await startAtAddress(context, options, wanted);
    for (const note of notes) context.io.err.write(`note: ${note}\n`);
    const { brokers, nodes } = state;
    const servers = brokers.length === 1 ? 'nats-server' : `${brokers.length} nats-servers`;
    context.io.err.write(`starting ${servers} and ${counted(nodes.length, 'node')} ...\n`);
    await untilReadyWithProgress(context, state);
    const { secureDirectory, configPath } = state;
    if (secureDirectory !== undefined)
      context.io.err.write(securedJetStreamNote(loadConfig(configPath), secureDirectory));
    context.io.err.write(`the cluster "${state.cluster}" is ready\n`);
    return state;
  } catch (error) {
    // After CONFLICT the running processes were not started by this command, so leave them alone.
    if (!isRingraftError(error, 'CONFLICT')) await leaveOrStop(context, options.isFounded === true);
    throw error;
  }
}

/** Waits for any other `kvctl up` of this cluster, and then starts what is still missing. */
function startAlone(context: Context, args: Arguments, wanted: Wanted): Promise<LocalState> {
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
    const founded = wanted.fresh ? undefined : readBootstrappedCluster(stateDirectory, wanted.usualConfig);
    return (await startAgain(context, founded, wanted)) ?? (await startFresh(context, args, founded, wanted));
  });
}

export const up: Command = {
  command: 'up',
  describe: 'Start a local cluster: a nats-server and three nodes, or the nodes of the configuration',
  builder: (parser) =>
    parser
      .option('port', {
        type: 'string',
        requiresArg: true,
        describe: 'Port of nats-server; 0 picks a free one [default: the last one, at first 4222 if it is free]',
      })
      .option('nodes', { type: 'string', requiresArg: true, describe: 'Number of nodes, overriding the configuration' })
      .option('shards', {
        type: 'string',
        requiresArg: true,
        describe: 'Number of shards, overriding the configuration',
      })
      .option('secure', {
        type: 'string',
        requiresArg: true,
        describe: 'Use the keys and permissions that `kvctl init --secure` wrote to this directory',
      })
      .option('topology', {
        choices: topologies,
        defaultDescription: '"single"',
        describe: 'One shared nats-server, or one per node so that `kvctl fault` can partition them',
      })
      .option('backend', {
        choices: backends,
        defaultDescription: '"proxy"',
        describe: 'How partitions are injected: proxies, or network namespaces (needs root)',
      })
      .option('install-nats', {
        type: 'boolean',
        describe: 'Install nats-server first if it is missing (apt, brew)',
      })
      .option('fresh', {
        type: 'boolean',
        describe: 'Delete the data of the previous cluster first; the new one is secured only with --secure',
      })
      .option('foreground', { type: 'boolean', describe: 'Run in the foreground, and stop the cluster at Ctrl-C' })
      .example('$0 up', 'start three nodes in the background, or the stopped nodes of a running cluster')
      .example('$0 up --nodes 5 --shards 64 --fresh', 'start a larger, empty cluster')
      .example('$0 up --topology clustered --nodes 5', 'start a cluster for partition tests'),
  async run(given, args) {
    const selected = withoutLogin(given, args);
    const wanted = wantedBy(selected, args);
    const context = contextFor(selected, wanted, flag(args, 'foreground'));
    const { io, stateDirectory, ownStateDirectory, configPath } = context;
    const usualConfig =
      stateDirectory === ownStateDirectory ? configPath : join(dirname(stateDirectory), defaultConfigName);
    const state = await startAlone(context, args, { ...wanted, usualConfig });
    await write(io.out, `${serverText(state)}\n`);
    // Print the hint only on a terminal. Scripts want just the address.
    if (io.out.isTTY === true) io.err.write('`kvctl ui` starts the web console\n');
    if (!flag(args, 'foreground')) return exitCodes.ok;
    io.err.write('press Ctrl-C to stop the cluster\n');
    // The timer keeps the event loop alive; nothing else does.
    while (!io.signal.aborted) await context.pause(longMs);
    await stopLocalCluster(stateDirectory, context);
    return exitCodes.ok;
  },
};
