/**
 * Runs one node in the calling process: claims the data directory, builds the adapters, and restarts the node when it
 * asks for that. No other file of the node builds adapters. It never ends the process, so a process can run many nodes.
 */

import { join } from 'node:path';
import {
  type Clock,
  fileErrorAdvice,
  isDiskFullError,
  isRingraftError,
  type Logger,
  messageOf,
  systemClock,
} from '../base/index.js';
import { summarizeLog } from '../node/multiraft/index.js';
import type { ClusterConfig } from '../protocol/config/index.js';
import { openHttpEndpoint, type PageHandlers } from '../protocol/metrics/index.js';
import { initHash } from '../protocol/ring/index.js';
import { connectWire, lanes } from '../protocol/transport/index.js';
import { chooseEngine, isEngineDamage, openEngine } from '../storage/engine/index.js';
import { nodeDisk, openWal } from '../storage/wal/index.js';
import {
  type ClaimedDirectory,
  claimDataDirectory,
  type DaemonFlags,
  diskReserveBytes,
  exitCodeOf,
  exitCodes,
  firstServerOf,
  MemoryGuard,
  type MemoryPlan,
  machineMemory,
  makeDirectoryPrivate,
  measureSpace,
  memoryPlan,
  type NodeHealthSource,
  type NodeProcessSpec,
  nodePages,
  type OpenedState,
  openDiskSpaceMonitor,
  openState,
  type ParentLink,
  processMemoryGauge,
  type RunningIncarnation,
  retryWhileDiskIsFull,
  runRestartLoop,
  StateDirectory,
  scopedClock,
  segmentSpace,
  startFailureText,
  withFullDiskHandling,
  withinDiskReserve,
  withSpaceToStart,
  withValueFiles,
} from './daemon/index.js';
import { type ClockAndDisk, injectFaultsFrom } from './faults/index.js';
import { type NodeLaunchContext, type NodeProcessContext, type OpenedFiles, type StopSteps, serve } from './serve.js';

export type NodeOptions = {
  readonly flags: DaemonFlags;
  readonly config: ClusterConfig;
  readonly nodeSpec: NodeProcessSpec;
  readonly logger: Logger;
  /** Aborting it stops the node gracefully. */
  readonly stopping: AbortSignal;
  /**
   * Called once if the node fails, after the error is logged and before any cleanup. kvd exits here, because a failed
   * node's responses cannot be trusted. If it returns, the node stops, and `runNode` rejects.
   */
  readonly onFatal?: (error: unknown, exitCode: number) => void;
  /** Its `status` is set while the node serves. */
  readonly healthSource?: NodeHealthSource;
  /** By default it is derived from the configuration and the machine. */
  readonly memoryBudget?: MemoryPlan;
  readonly parent?: ParentLink | undefined;
  /** Called with the size of every received message. */
  readonly onPayload?: (bytes: number) => void;
  readonly onConnection?: NodeLaunchContext['onConnection'];
};

/** Reports the node's first failure, and stops the node. */
type FailureHandlers = {
  /** For an error of the running node, which is logged already. */
  onFatal(error: unknown): void;
  /** For an error of starting or stopping. */
  onError(error: unknown): void;
};

/** Settles when the node has stopped and released its files, sockets and timers. Rejects if the node has failed. */
export async function runNode(options: NodeOptions): Promise<void> {
  const { flags, config, nodeSpec, logger, parent, onPayload, onConnection } = options;
  const failureController = new AbortController();
  const stopping = AbortSignal.any([options.stopping, failureController.signal]);
  const failureHandlers = createFailureHandlers(options, failureController);
  const { healthSource = { isStopping: () => stopping.aborted }, memoryBudget = memoryPlanOf(config, nodeSpec) } =
    options;
  const clock = scopedClock(systemClock);
  const stopSteps: StopSteps = [() => clock.close()];
  try {
    if (memoryBudget.warning !== undefined) logger.warn({}, memoryBudget.warning);
    const endpoint =
      parent === undefined ? await serveHttpEndpoints(flags, nodePages(healthSource), logger) : undefined;
    stopSteps.push(() => endpoint?.close());
    const launchContext = { ...nodeSpec, flags, config, memoryBudget, logger, healthSource, parent, onConnection };
    const processContext = await prepareProcess(launchContext, clock, stopping, onPayload);
    stopSteps.push(() => processContext?.diskSpace.stop());
    if (processContext !== undefined)
      await runRestartLoop(
        (requestRestart) => startIncarnation(processContext, stopping, requestRestart, failureHandlers),
        stopping,
      );
  } catch (error) {
    failureHandlers.onError(error);
  }
  await runStopSteps(stopSteps, failureHandlers);
  failureController.signal.throwIfAborted();
  logger.info({}, 'stopped');
}

export const memoryPlanOf = (config: ClusterConfig, { memoryBytes }: NodeProcessSpec): MemoryPlan =>
  memoryPlan(config, memoryBytes, machineMemory(config, process.env));

/** Resolves with undefined without `--http`. */
export async function serveHttpEndpoints({ http }: DaemonFlags, pages: PageHandlers, logger: Logger) {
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
      `did not stop cleanly: the next start recovers from the log, as after a crash; ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
    );
  else logger.error({ code: isRingraftError(error) ? error.code : undefined }, startFailureText(error));
  return aborted ? exitCodes.error : exitCodeOf(error);
}

function createFailureHandlers(
  { logger, stopping, onFatal }: NodeOptions,
  failureController: AbortController,
): FailureHandlers {
  const fail = (error: unknown, exitCode: number): void => {
    if (!failureController.signal.aborted) onFatal?.(error, exitCode);
    failureController.abort(error);
  };
  return {
    onFatal: (error) => fail(error, exitCodeOf(error)),
    onError: (error) => fail(error, logFailure(error, logger, stopping)),
  };
}

async function runStopSteps(stopSteps: StopSteps, { onError }: FailureHandlers): Promise<void> {
  for (const stop of stopSteps.toReversed()) {
    try {
      await stop();
    } catch (error) {
      onError(error);
    }
  }
}

async function clockAndDiskFor({ faults }: DaemonFlags, clock: Clock, logger: Logger): Promise<ClockAndDisk> {
  const realAdapters = { clock, disk: nodeDisk('log', logger) };
  return faults === undefined ? realAdapters : injectFaultsFrom(faults, realAdapters, logger);
}

/** The setup that runs once, however often the node restarts. Resolves with undefined if stopped first. */
async function prepareProcess(
  launchContext: NodeLaunchContext,
  clock: Clock,
  stopping: AbortSignal,
  onPayload: NodeOptions['onPayload'],
): Promise<NodeProcessContext | undefined> {
  const { flags, config, nodeId, directory, logger } = launchContext;
  await initHash();
  const claim = (): Promise<ClaimedDirectory> => claimDataDirectory(directory, { cluster: config.cluster, nodeId });
  const directoryLevel = await retryWhileDiskIsFull(claim, { clock, logger, directory, stopping });
  if (directoryLevel === undefined) return undefined;
  await makeDirectoryPrivate(directory);
  const memoryBudget = withinDiskReserve(
    launchContext.memoryBudget,
    await diskReserveBytes(directory, config.disk.reserveBytes),
  );
  const diskSpace = await openDiskSpaceMonitor(directory, {
    clock,
    logger,
    reserveBytes: config.disk.reserveBytes,
    writeBufferBytes: memoryBudget.engine?.writeBufferBytes,
  });
  const clockAndDisk = await clockAndDiskFor(flags, clock, logger);
  const memoryGuard =
    memoryBudget.guardLimits &&
    new MemoryGuard({ clock, logger, gauge: processMemoryGauge(logger) }, memoryBudget.guardLimits);
  memoryGuard?.start();
  const nats = { ...config.nats, name: `ringraft ${config.cluster} ${nodeId}` };
  const connectBus = async () => {
    const bus = await connectWire(nats, lanes, onPayload, firstServerOf(nodeId, config.nodes));
    launchContext.onConnection?.(bus);
    // A stopping node does not wait for this attempt, so nothing else would close the connection.
    if (stopping.aborted) await bus.close();
    return bus;
  };
  return { ...launchContext, ...clockAndDisk, memoryBudget, directoryLevel, diskSpace, memoryGuard, connectBus };
}

/** Requests a renewal of the state at the next start, in any process. Returns false if that fails, as on a full disk. */
function requestStateRenewal(stateDirectory: StateDirectory, reason: string, logger: Logger): boolean {
  try {
    stateDirectory.requestRenewal(reason);
    return true;
  } catch (error) {
    logger.error(
      { reason, error: messageOf(error) },
      `could not mark the damaged state for a rebuild: ${fileErrorAdvice(error, 'check the disk')}`,
    );
    return false;
  }
}

/**
 * Opens the state, after renewing it if it is damaged, and the log. Resolves with undefined if stopped first. If it
 * rejects, nothing is left open.
 */
async function openFiles(
  processContext: NodeProcessContext,
  stateDirectory: StateDirectory,
  stopping: AbortSignal,
): Promise<OpenedFiles | undefined> {
  const { config, directory, memoryBudget, diskSpace, logger, clock, disk } = processContext;
  const { segmentBytes } = config.wal;
  const space = segmentSpace(directory, diskSpace);
  let walOpening: ReturnType<typeof openWal> | undefined;
  const openLog = (): ReturnType<typeof openWal> => {
    walOpening ??= openWal(disk, { directory: join(directory, 'log'), segmentBytes, clock, space });
    return walOpening;
  };
  let state: OpenedState | undefined;
  try {
    const { type, rocksdbLoadError } = await chooseEngine(config.engine.type, [
      stateDirectory.path,
      stateDirectory.lockPath,
    ]);
    if (rocksdbLoadError !== undefined)
      logger.warn(
        { lack: rocksdbLoadError },
        'cannot load RocksDB: storing the state in LevelDB instead. No action is required',
      );
    const deps = {
      clock,
      logger,
      stateDirectory,
      engineAt: await withValueFiles({ ...processContext, disk: nodeDisk('values') }, (path) =>
        openEngine(type, path, memoryBudget.engine),
      ),
      readLogMetadata: async () => summarizeLog(await openLog()),
      freeBytes: async () => (await measureSpace(directory)).freeBytes,
      stopping,
    };
    state = await withSpaceToStart(directory, diskSpace, () => openState(deps));
    return state === undefined ? undefined : { ...state, wal: await openLog() };
  } catch (error) {
    stateDirectory.resetCrashCountIfShortage(error);
    await state?.engine.close();
    await walOpening?.then((wal) => wal.close()).catch(() => {});
    throw error;
  }
}

/** Starts one incarnation of the node: opens its files and serves them. */
async function startIncarnation(
  processContext: NodeProcessContext,
  stopping: AbortSignal,
  requestRestart: () => void,
  failureHandlers: FailureHandlers,
): Promise<RunningIncarnation> {
  const restartController = new AbortController();
  const restartNode = (): void => {
    restartController.abort();
    requestRestart();
  };
  const { directory, diskSpace, logger, clock } = processContext;
  const stateDirectory = new StateDirectory(directory);
  const openedFiles = await retryWhileDiskIsFull(() => openFiles(processContext, stateDirectory, stopping), {
    ...processContext,
    stopping,
  });
  if (openedFiles === undefined) return { stop: () => Promise.resolve() };
  const { isDamaged } = openedFiles;
  const engine = withFullDiskHandling(openedFiles.engine, {
    clock,
    logger,
    diskSpace,
    directory,
    isDamaged,
    restartNode,
  });
  const stopWaiting = (): void => engine.stopWaiting();
  stopping.addEventListener('abort', stopWaiting, { once: true });
  void diskSpace.start();
  const renewState = (reason: string): void => {
    logger.warn({ reason }, 'the state is damaged: restarting briefly to rebuild it; check the disk');
    if (requestStateRenewal(stateDirectory, reason, logger)) restartNode();
  };
  let hasFailed = false;
  const recordFailure = (error: unknown): void => {
    hasFailed = true;
    stateDirectory.resetCrashCountIfShortage(error);
    if (isEngineDamage(error)) requestStateRenewal(stateDirectory, messageOf(error), logger);
  };
  const onFailure = (error: unknown): void => {
    recordFailure(error);
    failureHandlers.onFatal(error);
  };
  const stopSteps: StopSteps = [];
  try {
    const restarting = restartController.signal;
    const resources = { ...openedFiles, engine, renewState, onFailure, restartNode, restarting };
    await serve(processContext, resources, stopping, stopSteps);
  } catch (error) {
    recordFailure(error);
    if (!stopping.aborted || !isDiskFullError(error)) failureHandlers.onError(error);
  }
  return {
    async stop() {
      stopWaiting();
      stopping.removeEventListener('abort', stopWaiting);
      await runStopSteps(stopSteps, failureHandlers);
      if (!hasFailed) await stateDirectory.resetCrashCount();
    },
  };
}
