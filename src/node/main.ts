#!/usr/bin/env node
/**
 * The entry point of `kvd`, which runs one node. It reads the configuration, claims the data directory, builds the
 * adapters, and runs until it is stopped. No other file of the node builds adapters. `serve.ts` puts the node together
 * from them, and neither file holds any other logic.
 */
import { join } from 'node:path';
import { isRingraftError, type Logger, messageOf, systemClock } from '../base/index.js';
import { openHttpEndpoint, type Pages } from '../protocol/metrics/index.js';
import { initHash } from '../protocol/ring/index.js';
import { connectNats, lanes } from '../protocol/transport/index.js';
import { chooseEngine, isDiskFullError, isEngineDamage, openEngine } from '../storage/engine/index.js';
import { nodeDisk, openWal } from '../storage/wal/index.js';
import {
  buildLogger,
  type ClaimedDirectory,
  checkMaxLevel,
  claimDataDirectory,
  configFrom,
  type DaemonFlags,
  daemonUsage,
  diskReserveBytes,
  exitCodeOf,
  exitCodes,
  keepHeapSmall,
  MemoryGuard,
  machineMemory,
  membersOf,
  memoryPlan,
  type NodeView,
  nodePages,
  type OpenState,
  openDiskSpaceMonitor,
  openState,
  ParentLink,
  packageVersion,
  parseDaemonFlags,
  processMemory,
  type Running,
  retryWhileDiskIsFull,
  runMultiProcess,
  runRestartLoop,
  StateDirectory,
  segmentSpace,
  spaceOf,
  stopOnSignals,
  withFullDiskHandling,
  withinDiskReserve,
  withSpaceToStart,
  withValueFiles,
  youngBufferCollector,
} from './daemon/index.js';
import { type NodeSurroundings, takeFaultsFrom } from './faults/index.js';
import { logFacts } from './multiraft/index.js';
import { type Given, type OpenedFiles, type Setting, serve } from './serve.js';

const nothingRuns: Running = { stop: () => Promise.resolve() };

async function surroundingsFor({ faults }: DaemonFlags, logger: Logger): Promise<NodeSurroundings> {
  const real = { clock: systemClock, disk: nodeDisk() };
  return faults === undefined ? real : takeFaultsFrom(faults, real, logger);
}

/** The setup that runs once per process, however often the node restarts. Resolves with undefined if stopped first. */
async function prepare(given: Given, stopping: AbortSignal): Promise<Setting | undefined> {
  const { flags, config, nodeId, directory, logger } = given;
  await initHash();
  const claim = (): Promise<ClaimedDirectory> => claimDataDirectory(directory, { cluster: config.cluster, nodeId });
  const directoryLevel = await retryWhileDiskIsFull(claim, { clock: systemClock, logger, directory, stopping });
  if (directoryLevel === undefined) return undefined;
  checkMaxLevel(flags.maxLevel, directoryLevel.current);
  const memory = withinDiskReserve(given.memory, await diskReserveBytes(directory, config.disk.reserveBytes));
  const diskSpace = await openDiskSpaceMonitor(directory, {
    clock: systemClock,
    logger,
    reserveBytes: config.disk.reserveBytes,
    writeBufferBytes: memory.engine?.writeBufferBytes,
  });
  const surroundings = await surroundingsFor(flags, logger);
  const guard =
    memory.bound && new MemoryGuard({ clock: systemClock, logger, gauge: processMemory(logger) }, memory.bound);
  guard?.start();
  const onPayload = youngBufferCollector();
  const nats = { ...config.nats, name: `ringraft ${config.cluster} ${nodeId}` };
  const connectBus = () => connectNats(nats, lanes, onPayload);
  return { ...given, ...surroundings, memory, directoryLevel, diskSpace, guard, connectBus };
}

/** Requests a renewal of the state at the next start, in any process. Returns false if that fails, as on a full disk. */
function noteDamage(place: StateDirectory, reason: string, logger: Logger): boolean {
  try {
    place.ask(reason);
    return true;
  } catch (error) {
    logger.error({ reason, error: messageOf(error) }, 'could not record that the state must be renewed');
    return false;
  }
}

/**
 * Opens the state, after renewing it if it is damaged, and the log. Resolves with undefined if stopped first. If it
 * rejects, nothing is left open.
 */
async function openFiles(
  setting: Setting,
  place: StateDirectory,
  stopping: AbortSignal,
): Promise<OpenedFiles | undefined> {
  const { config, directory, memory, diskSpace, logger, clock, disk } = setting;
  const { segmentBytes } = config.wal;
  const space = segmentSpace(directory, diskSpace);
  let opening: ReturnType<typeof openWal> | undefined;
  const openLog = (): ReturnType<typeof openWal> => {
    opening ??= openWal(disk, { directory: join(directory, 'log'), segmentBytes, clock, space });
    return opening;
  };
  let state: OpenState | undefined;
  try {
    const { type, lack } = await chooseEngine(config.engine.type, [place.path, place.lock]);
    if (lack !== undefined) logger.warn({ lack }, 'cannot load RocksDB: storing the state in LevelDB');
    const parts = {
      clock,
      logger,
      place,
      engineAt: await withValueFiles({ ...setting, disk: nodeDisk('values') }, (path) =>
        openEngine(type, path, memory.engine),
      ),
      logFacts: async () => logFacts(await openLog()),
      freeBytes: async () => (await spaceOf(directory)).freeBytes,
      stopping,
    };
    state = await withSpaceToStart(directory, diskSpace, () => openState(parts));
    return state === undefined ? undefined : { ...state, wal: await openLog() };
  } catch (error) {
    await state?.engine.close();
    await opening?.then((wal) => wal.close()).catch(() => {});
    throw error;
  }
}

/** Starts one incarnation of the node: opens its files and serves them. */
async function start(setting: Setting, stopping: AbortSignal, beginAnew: () => void): Promise<Running> {
  const { directory, diskSpace, logger, clock } = setting;
  const place = new StateDirectory(directory);
  const opened = await retryWhileDiskIsFull(() => openFiles(setting, place, stopping), { ...setting, stopping });
  if (opened === undefined) return nothingRuns;
  const { isDamaged } = opened;
  const engine = withFullDiskHandling(opened.engine, { clock, logger, diskSpace, directory, isDamaged, beginAnew });
  const stopWaiting = (): void => engine.stopWaiting();
  stopping.addEventListener('abort', stopWaiting, { once: true });
  void diskSpace.start();
  const renewState = (reason: string): void => {
    logger.warn({ reason }, 'the state is damaged: restarting briefly to renew it');
    if (noteDamage(place, reason, logger)) beginAnew();
  };
  const onFailure = (error: unknown): void => {
    if (isEngineDamage(error)) noteDamage(place, messageOf(error), logger);
  };
  try {
    const running = await serve(setting, { ...opened, engine, renewState, onFailure, beginAnew }, stopping);
    return {
      async stop() {
        stopWaiting();
        stopping.removeEventListener('abort', stopWaiting);
        await running.stop();
        await place.settle();
      },
    };
  } catch (error) {
    if (stopping.aborted && isDiskFullError(error)) return nothingRuns;
    onFailure(error);
    throw error;
  }
}

async function run(): Promise<void> {
  const flags = parseDaemonFlags(process.argv.slice(2), process.env);
  if (flags === 'help') {
    process.stdout.write(daemonUsage);
    return;
  }
  if (flags === 'version') {
    process.stdout.write(`${packageVersion()}\n`);
    return;
  }
  const config = configFrom(flags, process.env);
  const parent = ParentLink.ofThisProcess();
  const members = parent === undefined ? await membersOf(flags, config) : ([parent.member] as const);
  const [member] = members;
  const memory = memoryPlan(config, member.memoryBytes, machineMemory(config, process.env));
  keepHeapSmall(memory.heap);
  const format = flags.logFormat ?? (process.stdout.isTTY ? 'pretty' : 'json');
  const logger = buildLogger({ level: config.log.level, format, node: member.nodeId });
  const stopping = stopOnSignals(logger, parent);
  let exitCode: number = exitCodes.stopped;
  const view: NodeView = { isStopping: () => stopping.aborted };
  parent?.answerFrom(view);
  const openPages = async (pages: Pages): Promise<void> => {
    if (flags.http === undefined || parent !== undefined) return;
    const { url } = await openHttpEndpoint(flags.http, pages);
    logger.info({ url }, 'serving metrics and health checks over HTTP');
  };
  try {
    if (members.length > 1)
      process.exit(await runMultiProcess(members, { logger, cluster: config.cluster, stopping, openPages }));
    if (memory.warning !== undefined) logger.warn({}, memory.warning);
    await openPages(nodePages(view));
    const setting = await prepare({ ...member, flags, config, memory, logger, view, parent }, stopping);
    if (setting !== undefined) await runRestartLoop((again) => start(setting, stopping, again), stopping);
    logger.info({}, 'stopped');
  } catch (error) {
    const { aborted } = stopping;
    if (aborted) logger.error({ error: messageOf(error) }, 'did not stop cleanly');
    else logger.error({ code: isRingraftError(error) ? error.code : undefined }, messageOf(error));
    exitCode = aborted ? exitCodes.error : exitCodeOf(error);
  }
  process.exit(exitCode);
}

process.on('unhandledRejection', (error) => {
  process.stderr.write(`kvd: unexpected: ${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(exitCodes.error);
});

run().catch((error: unknown) => {
  process.stderr.write(`kvd: ${isRingraftError(error) ? `${error.code}: ` : ''}${messageOf(error)}\n`);
  process.exit(exitCodeOf(error));
});
