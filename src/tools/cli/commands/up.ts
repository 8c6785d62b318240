/**
 * kvctl up: bootstraps or restarts the local cluster. An existing cluster keeps the settings that it was bootstrapped
 * with. Options that conflict with them are rejected before anything changes.
 */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isRingraftError, pause, RingraftError } from '../../../base/index.js';
import { counted, parseCount } from '../../../base/text/index.js';
import { loadConfig } from '../../../protocol/config/index.js';
import {
  type Backend,
  type BootstrappedCluster,
  backends,
  type Connect,
  checkCounts,
  checkFile,
  findNatsServer,
  installNatsServer,
  isClusterRunning,
  type LocalProcess,
  type LocalState,
  prepareStateDirectory,
  readBootstrappedCluster,
  readState,
  type StartOptions,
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
};

function wantedBy(context: Context, args: Arguments): Wanted {
  const secure = optionalText(args, 'secure');
  if (secure !== undefined && context.args.config !== undefined) {
    throw new RingraftError('BAD_REQUEST', 'give --secure, whose directory has a configuration, or --config, not both');
  }
  const topology = args.topology as Wanted['topology'];
  const backend = args.backend as Backend | undefined;
  if (topology !== 'clustered' && backend === 'netns') {
    throw new RingraftError('BAD_REQUEST', '--backend goes with --topology clustered');
  }
  if (topology === 'clustered' && secure !== undefined) throw clusteredIsOpen();
  return {
    port: count(args, 'port', 0),
    nodes: count(args, 'nodes', 1),
    shards: count(args, 'shards', 1),
    fresh: flag(args, 'fresh'),
    config: context.args.config === undefined ? undefined : context.configPath,
    secureDirectory: secure === undefined ? undefined : resolve(secure),
    topology,
    backend,
  };
}

const clusteredIsOpen = (): RingraftError =>
  new RingraftError('BAD_REQUEST', '--topology clustered is for tests: it goes without --secure');

/** Throws CONFLICT if the requested options differ from those of the running cluster. */
function checkRunning(state: LocalState, founded: BootstrappedCluster | undefined, wanted: Wanted): void {
  const refuse = (what: string): never => {
    throw new RingraftError('CONFLICT', `a local cluster runs already, ${what}; \`kvctl down\` stops it`);
  };
  const { port, secureDirectory, topology, backend = 'proxy', fresh, config } = wanted;
  if (secureDirectory !== undefined && state.secureDirectory !== secureDirectory) {
    refuse(state.secureDirectory === undefined ? 'unsecured' : `with ${state.secureDirectory}`);
  }
  if (fresh) refuse('and --fresh would delete its data');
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
  io.err.write(`a local cluster runs already, at ${serverText(state)}\n`);
  if (started.length === 0) return state;
  io.err.write(`starting ${started.join(', ')} again ...\n`);
  await untilReadyWithProgress(context, state);
  return state;
}

/** Returns the configuration path for a new cluster. Writes a default configuration if the user has none. */
function defaultConfigPath(context: Context, args: Arguments): string {
  const { configPath, stateDirectory, io } = context;
  if (existsSync(configPath)) return configPath;
  io.err.write(`a new cluster, its data in ${stateDirectory}\n`);
  return writeFirstConfig(context, args);
}

/** An existing cluster starts with the settings that it was bootstrapped with, a new one with the requested options. */
function startOptions(
  context: Context,
  args: Arguments,
  founded: BootstrappedCluster | undefined,
  wanted: Wanted,
): StartOptions {
  const { topology, backend = 'proxy', port = 0, nodes, shards, config } = wanted;
  const secureDirectory = wanted.secureDirectory ?? (config === undefined ? founded?.secureDirectory : undefined);
  if (topology === 'clustered' && secureDirectory !== undefined) throw clusteredIsOpen();
  const isSecured = secureDirectory !== undefined;
  const source = config ?? founded?.source ?? (isSecured ? context.configPath : defaultConfigPath(context, args));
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
  io.err.write(`${running.join(', ')} go on: \`kvctl status\` shows how far they are, \`kvctl down\` stops them\n`);
}

async function startFresh(
  context: Context,
  args: Arguments,
  founded: BootstrappedCluster | undefined,
  wanted: Wanted,
): Promise<LocalState> {
  if (flag(args, 'installNats')) installNatsServer(process.env, (text) => context.io.err.write(`${text}\n`));
  // Throws if nats-server is missing, before anything is started or written.
  findNatsServer(process.env);
  const options = startOptions(context, args, founded, wanted);
  try {
    const state = await startLocalCluster(options, process.env, context);
    const { brokers, nodes } = state;
    const servers = brokers.length === 1 ? 'nats-server' : `${brokers.length} nats-servers`;
    context.io.err.write(`starting ${servers} and ${counted(nodes.length, 'node')} ...\n`);
    await untilReadyWithProgress(context, state);
    const { secureDirectory, configPath } = state;
    if (secureDirectory !== undefined)
      context.io.err.write(securedJetStreamNote(loadConfig(configPath), secureDirectory));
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
    const founded = wanted.fresh ? undefined : readBootstrappedCluster(stateDirectory, context.configPath);
    return (await startAgain(context, founded, wanted)) ?? (await startFresh(context, args, founded, wanted));
  });
}

export const up: Command = {
  command: 'up',
  describe: 'Start a local cluster: a nats-server and three nodes, or the nodes of the configuration',
  builder: (parser) =>
    parser
      .option('port', { type: 'string', requiresArg: true, describe: 'Port of nats-server [default: any free port]' })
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
      .option('fresh', { type: 'boolean', describe: 'Delete the data of the previous cluster first' })
      .option('foreground', { type: 'boolean', describe: 'Run in the foreground, and stop the cluster at Ctrl-C' })
      .example('$0 up', 'start three nodes in the background, or the stopped nodes of a running cluster')
      .example('$0 up --nodes 5 --shards 64 --fresh', 'start a larger, empty cluster')
      .example('$0 up --topology clustered --nodes 5', 'start a cluster for partition tests'),
  async run(given, args) {
    const context = given.withoutSearch();
    const { io, stateDirectory } = context;
    const wanted = wantedBy(context, args);
    const state = await startAlone(context, args, wanted);
    await write(io.out, `${serverText(state)}\n`);
    // Print the hint only on a terminal. Scripts want just the address.
    if (io.out.isTTY === true) io.err.write('`kvctl ui` shows it in a browser\n');
    if (!flag(args, 'foreground')) return exitCodes.ok;
    io.err.write('running; Ctrl-C stops it all\n');
    // The timer keeps the event loop alive; nothing else does.
    while (!io.signal.aborted) await context.pause(longMs);
    await stopLocalCluster(stateDirectory, context);
    return exitCodes.ok;
  },
};
