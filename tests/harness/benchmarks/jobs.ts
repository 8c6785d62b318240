/** The jobs of a load process: running a workload and loading a dataset. They are the same for every system. */
import { Backoff, pause, seededRandom, systemClock } from '../../../src/base/index.js';
import {
  type ErrorClassifier,
  forEachChunk,
  GeneratorCpuMeter,
  KeyChooser,
  LoadRun,
  Measurements,
  randomValue,
} from '../../../src/tools/load-generator/index.js';
import type { LoadCounts, RunJob } from './load-protocol.js';
import { OperationRunner } from './operation-runner.js';
import { isErrorOfAnyBuild, type PeerClient, PeerError } from './peer.js';
import { WatchTracker } from './watch-tracker.js';
import { type Dataset, keyOf } from './workload.js';

const responseTimeoutMs = 30_000;
const loadBatchesInFlight = 16;
const loadBatchBytes = 512 * 1024;
const maxLoadBatchKeys = 100;
const maxLoadAttempts = 10;
const loadBackoff = new Backoff(10, 2560);

const classifyError: ErrorClassifier = (error) =>
  error instanceof PeerError || (isErrorOfAnyBuild(error) && error.code !== 'CLOSED') ? error : undefined;

/** Watches stay open between the slices of a workload, because opening them costs more than a slice. */
let openWatches: { readonly purpose: string; readonly tracker: WatchTracker } | undefined;

async function watchTrackerFor(client: PeerClient, { workload, route }: RunJob): Promise<WatchTracker | undefined> {
  const purpose = `${workload.name} ${route}`;
  if (openWatches?.purpose === purpose) return openWatches.tracker;
  await openWatches?.tracker.close();
  openWatches = undefined;
  if (workload.watchers === undefined) return undefined;
  openWatches = { purpose, tracker: await WatchTracker.start(client, workload.dataset, workload.watchers) };
  return openWatches.tracker;
}

/**
 * Runs a closed loop with `inFlight` concurrent operations. `onMeasurementEdge` is called when the measurement window begins and
 * ends.
 */
export async function runWorkload(
  client: PeerClient,
  job: RunJob,
  onMeasurementEdge: (edge: 'begins' | 'ends') => void,
): Promise<LoadCounts> {
  const { workload, inFlight, warmupSeconds, seconds } = job;
  await client.useRoute(job.route);
  const random = seededRandom(job.seed);
  const chooser = new KeyChooser(workload.dataset.records, workload.keys, random);
  const value = randomValue(workload.dataset.valueBytes, random);
  const watchTracker = await watchTrackerFor(client, job);
  const operations = new OperationRunner({ client, job, chooser, random, value, watchTracker });
  if (workload.pauseMs !== undefined) return runLightLoad(operations, job.seconds, workload.pauseMs, onMeasurementEdge);
  const run = new LoadRun({
    clock: systemClock,
    intensity: { type: 'closed', concurrency: inFlight },
    runOperation: () => operations.next(),
    classifyError,
    warmupSeconds,
    seconds,
    responseTimeoutMs,
    onMeasurementEdge,
  });
  await run.run();
  const { missed, inserted, increments } = operations;
  return { ...countsOf(run.measurements), ...run.cpuUsage, missed, inserted, increments };
}

/** Latency counts from the call. At a fixed rate it would count from the due time, and include the timer's lateness. */
async function runLightLoad(
  operations: OperationRunner,
  seconds: number,
  pauseMs: number,
  onMeasurementEdge: (edge: 'begins' | 'ends') => void,
): Promise<LoadCounts> {
  const measurements = new Measurements(systemClock.nowMs(), Number.POSITIVE_INFINITY);
  const meter = new GeneratorCpuMeter();
  onMeasurementEdge('begins');
  do {
    await pause(systemClock, pauseMs);
    const sentMs = systemClock.nowMs();
    try {
      await operations.next();
      measurements.recordSuccess({ dueMs: sentMs, sentMs, finishedMs: systemClock.nowMs() });
    } catch (error) {
      const failure = classifyError(error);
      if (failure === undefined) throw error;
      measurements.recordFailure(failure, systemClock.nowMs());
    }
  } while (systemClock.nowMs() < measurements.measureFromMs + 1000 * seconds);
  onMeasurementEdge('ends');
  measurements.close(systemClock.nowMs());
  return { ...countsOf(measurements), ...meter.end(), missed: operations.missed, inserted: 0 };
}

function countsOf(measurements: Measurements): Pick<LoadCounts, 'operations' | 'seconds' | 'latencies' | 'errors'> {
  const { okBeforeEnd: operations, errors } = measurements;
  const seconds = measurements.measuredSeconds(systemClock.nowMs());
  return { operations, seconds, latencies: measurements.latencyHistogram().export(), errors };
}

/**
 * Stores every key of a dataset once, in batches. Errors are thrown, not counted, because later reads need the keys.
 */
export async function loadDataset(
  client: PeerClient,
  dataset: Dataset,
  onLoaded: (keys: number) => void,
): Promise<LoadCounts> {
  const { records: count, valueBytes } = dataset;
  const value = randomValue(valueBytes, seededRandom(1));
  const chunkSize = Math.max(1, Math.min(maxLoadBatchKeys, Math.floor(loadBatchBytes / valueBytes)));
  const measurements = new Measurements(systemClock.nowMs(), Number.POSITIVE_INFINITY);
  const meter = new GeneratorCpuMeter();
  await forEachChunk({ count, chunkSize, concurrency: loadBatchesInFlight }, async (from, to) => {
    const keys = Array.from({ length: to - from }, (_, index) => keyOf(dataset, from + index));
    const sentMs = systemClock.nowMs();
    await putWithRetries(client, keys, value);
    measurements.recordSuccess({ dueMs: sentMs, sentMs, finishedMs: systemClock.nowMs() }, keys.length);
    onLoaded(keys.length);
  });
  measurements.close(systemClock.nowMs());
  return { ...countsOf(measurements), ...meter.end(), missed: 0, inserted: 0 };
}

/** Retries with backoff, which is safe because these puts are idempotent. */
async function putWithRetries(client: PeerClient, keys: readonly string[], value: Buffer): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await client.putMany(keys, value);
    } catch (error) {
      const isOperatingError = isErrorOfAnyBuild(error) || error instanceof PeerError;
      if (!isOperatingError || attempt === maxLoadAttempts) throw error;
      await pause(systemClock, loadBackoff.delayMs(attempt - 1));
    }
  }
}
