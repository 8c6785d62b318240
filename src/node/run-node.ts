/**
 * Runs one node in the calling process: claims the data directory, builds the adapters, and restarts the node when it
 * asks for that. No other file of the node builds adapters. It never ends the process, so a process can run many nodes.
 */

import { join } from 'node:path';
import { type Clock, isDiskFullError, isRingraftError, type Logger, messageOf, systemClock } from '../base/index.js';
import type { ClusterConfig } from '../protocol/config/index.js';
import { openHttpEndpoint, type Pages } from '../protocol/metrics/index.js';
import { initHash } from '../protocol/ring/index.js';
import { connectWire, lanes } from '../protocol/transport/index.js';
import { chooseEngine, isEngineDamage, openEngine } from '../storage/engine/index.js';
import { nodeDisk, openWal } from '../storage/wal/index.js';
import {
  type ClaimedDirectory,
  checkMaxLevel,
  claimDataDirectory,
  type DaemonFlags,
  diskReserveBytes,
  exitCodeOf,
  exitCodes,
  type Member,
  MemoryGuard,
  type MemoryPlan,
  machineMemory,
  memoryPlan,
  type NodeView,
  nodePages,
  type OpenState,
  openDiskSpaceMonitor,
  openState,
  type ParentLink,
  processMemory,
  type Running,
  retryWhileDiskIsFull,
  runRestartLoop,
  StateDirectory,
  scopedClock,
  segmentSpace,
  spaceOf,
  startFailureText,
  withFullDiskHandling,
  withinDiskReserve,
  withSpaceToStart,
  withValueFiles,
} from './daemon/index.js';
import { type NodeSurroundings, takeFaultsFrom } from './faults/index.js';
import { logFacts } from './multiraft/index.js';
import { type Given, type OpenedFiles, type Setting, type StopSteps, serve } from './serve.js';

export type NodeOptions = {
  readonly flags: DaemonFlags;
  readonly config: ClusterConfig;
  readonly member: Member;
  readonly logger: Logger;
  /** Aborting it stops the node gracefully. */
  readonly stopping: AbortSignal;
  /**
   * Called once if the node fails, after the error is logged and before any cleanup. kvd exits here, because a failed
   * node's responses cannot be trusted. If it returns, the node stops, and `runNode` rejects.
   */
  readonly onFatal?: (error: unknown, exitCode: number) => void;
  /** Its `status` is set while the node serves. */
  readonly view?: NodeView;
  /** By default it is derived from the configuration and the machine. */
  readonly memory?: MemoryPlan;
  readonly parent?: ParentLink | undefined;
  /** Called with the size of every received message. */
  readonly onPayload?: (bytes: number) => void;
  readonly onConnection?: Given['onConnection'];
};

/** Reports the node's first failure, and stops the node. */
type Failures = {
  /** For an error of the running node, which is logged already. */
  onFatal(error: unknown): void;
  /** For an error of starting or stopping. */
  onError(error: unknown): void;
};

/** Settles when the node has stopped and released its files, sockets and timers. Rejects if the node has failed. */
export async function runNode(options: NodeOptions): Promise<void> {
  const { flags, config, member, logger, parent, onPayload, onConnection } = options;
  const failed = new AbortController();
  const stopping = AbortSignal.any([options.stopping, failed.signal]);
  const failures = failuresOf(options, failed);
  const { view = { isStopping: () => stopping.aborted }, memory = memoryPlanOf(config, member) } = options;
  const clock = scopedClock(systemClock);
  const stops: StopSteps = [() => clock.close()];
  try {
    if (memory.warning !== undefined) logger.warn({}, memory.warning);
    const endpoint = parent === undefined ? await servePages(flags, nodePages(view), logger) : undefined;
    stops.push(() => endpoint?.close());
    const given = { ...member, flags, config, memory, logger, view, parent, onConnection };
    const setting = await prepare(given, clock, stopping, onPayload);
    stops.push(() => setting?.diskSpace.stop());
    if (setting !== undefined) await runRestartLoop((again) => start(setting, stopping, again, failures), stopping);
  } catch (error) {
    failures.onError(error);
  }
  await runStopSteps(stops, failures);
  failed.signal.throwIfAborted();
  logger.info({}, 'stopped');
}

export const memoryPlanOf = (config: ClusterConfig, { memoryBytes }: Member): MemoryPlan =>
  memoryPlan(config, memoryBytes, machineMemory(config, process.env));

/** Resolves with undefined without `--http`. */
export async function servePages({ http }: DaemonFlags, pages: Pages, logger: Logger) {
  if (http === undefined) return undefined;
  const endpoint = await openHttpEndpoint(http, pages);
  logger.info({ url: endpoint.url }, 'serving metrics and health checks over HTTP');
  return endpoint;
}

/** Logs an error of starting or stopping, and returns kvd's exit code for it. */
export function logFailure(error: unknown, logger: Logger, { aborted }: AbortSignal): number {
  if (aborted)
    logger.error(
      { error: messageOf(error) },
      'did not stop cleanly: the next start recovers from the log, as after a crash; check the disk if this recurs',
    );
  else logger.error({ code: isRingraftError(error) ? error.code : undefined }, startFailureText(error));
  return aborted ? exitCodes.error : exitCodeOf(error);
}

function failuresOf({ logger, stopping, onFatal }: NodeOptions, failed: AbortController): Failures {
  const fail = (error: unknown, exitCode: number): void => {
    if (!failed.signal.aborted) onFatal?.(error, exitCode);
    failed.abort(error);
  };
  return {
    onFatal: (error) => fail(error, exitCodeOf(error)),
    onError: (error) => fail(error, logFailure(error, logger, stopping)),
  };
}

async function runStopSteps(stops: StopSteps, { onError }: Failures): Promise<void> {
  for (const stop of stops.toReversed()) {
    try {
      await stop();
    } catch (error) {
      onError(error);
    }
  }
}

async function surroundingsFor({ faults }: DaemonFlags, clock: Clock, logger: Logger): Promise<NodeSurroundings> {
  const real = { clock, disk: nodeDisk() };
  return faults === undefined ? real : takeFaultsFrom(faults, real, logger);
}

/** The setup that runs once, however often the node restarts. Resolves with undefined if stopped first. */
async function prepare(
  given: Given,
  clock: Clock,
  stopping: AbortSignal,
  onPayload: NodeOptions['onPayload'],
): Promise<Setting | undefined> {
  const { flags, config, nodeId, directory, logger } = given;
  await initHash();
  const claim = (): Promise<ClaimedDirectory> => claimDataDirectory(directory, { cluster: config.cluster, nodeId });
  const directoryLevel = await retryWhileDiskIsFull(claim, { clock, logger, directory, stopping });
  if (directoryLevel === undefined) return undefined;
  checkMaxLevel(flags.maxLevel, directoryLevel.current);
  const memory = withinDiskReserve(given.memory, await diskReserveBytes(directory, config.disk.reserveBytes));
  const diskSpace = await openDiskSpaceMonitor(directory, {
    clock,
    logger,
    reserveBytes: config.disk.reserveBytes,
    writeBufferBytes: memory.engine?.writeBufferBytes,
  });
  const surroundings = await surroundingsFor(flags, clock, logger);
  const guard = memory.bound && new MemoryGuard({ clock, logger, gauge: processMemory(logger) }, memory.bound);
  guard?.start();
  const nats = { ...config.nats, name: `ringraft ${config.cluster} ${nodeId}` };
  const connectBus = async () => {
    const bus = await connectWire(nats, lanes, onPayload);
    given.onConnection?.(bus);
    // A stopping node does not wait for this attempt, so nothing else would close the connection.
    if (stopping.aborted) await bus.close();
    return bus;
  };
  return { ...given, ...surroundings, memory, directoryLevel, diskSpace, guard, connectBus };
}

/** Requests a renewal of the state at the next start, in any process. Returns false if that fails, as on a full disk. */
function noteDamage(place: StateDirectory, reason: string, logger: Logger): boolean {
  try {
    place.ask(reason);
    return true;
  } catch (error) {
    logger.error({ reason, error: messageOf(error) }, 'could not mark the damaged state for a rebuild: check the disk');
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
    if (lack !== undefined)
      logger.warn({ lack }, 'cannot load RocksDB: storing the state in LevelDB instead. No action is required');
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
async function start(
  setting: Setting,
  stopping: AbortSignal,
  beginAnew: () => void,
  failures: Failures,
): Promise<Running> {
  const { directory, diskSpace, logger, clock } = setting;
  const place = new StateDirectory(directory);
  const opened = await retryWhileDiskIsFull(() => openFiles(setting, place, stopping), { ...setting, stopping });
  if (opened === undefined) return { stop: () => Promise.resolve() };
  const { isDamaged } = opened;
  const engine = withFullDiskHandling(opened.engine, { clock, logger, diskSpace, directory, isDamaged, beginAnew });
  const stopWaiting = (): void => engine.stopWaiting();
  stopping.addEventListener('abort', stopWaiting, { once: true });
  void diskSpace.start();
  const renewState = (reason: string): void => {
    logger.warn({ reason }, 'the state is damaged: restarting briefly to rebuild it; check the disk');
    if (noteDamage(place, reason, logger)) beginAnew();
  };
  let hasFailed = false;
  const recordFailure = (error: unknown): void => {
    hasFailed = true;
    if (isEngineDamage(error)) noteDamage(place, messageOf(error), logger);
  };
  const onFailure = (error: unknown): void => {
    recordFailure(error);
    failures.onFatal(error);
  };
  const stops: StopSteps = [];
  try {
    await serve(setting, { ...opened, engine, renewState, onFailure, beginAnew }, stopping, stops);
  } catch (error) {
    recordFailure(error);
    if (!stopping.aborted || !isDiskFullError(error)) failures.onError(error);
  }
  return {
    async stop() {
      stopWaiting();
      stopping.removeEventListener('abort', stopWaiting);
      await runStopSteps(stops, failures);
      if (!hasFailed) await place.settle();
    },
  };
}
