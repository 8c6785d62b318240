/** The jobs of a load process: running a workload and loading a dataset. They are the same for every system. */
import { Backoff, isRingraftError, pause, seededRandom, systemClock } from '../../../src/base/index.js';
import {
  ClientMeter,
  type FailureOf,
  inPieces,
  KeyChooser,
  LoadRun,
  Measurements,
  operatingFailure,
  randomValue,
} from '../../../src/tools/load-generator/index.js';
import { Hearing } from './hearing.js';
import type { LoadCounts, RunJob } from './load-protocol.js';
import { Operations } from './operations.js';
import { type PeerClient, PeerError } from './peer.js';
import { type Dataset, keyOf } from './workload.js';

const answerLimitMs = 30_000;
const loadBatchesInFlight = 16;
const loadBatchBytes = 512 * 1024;
const largestLoadBatch = 100;
const loadAttempts = 10;
const loadBackoff = new Backoff(10, 2560);

const failureOf: FailureOf = (error) => (error instanceof PeerError ? error : operatingFailure(error));

/**
 * Runs a closed loop with `inFlight` concurrent operations. `onEdge` is called when the measurement window begins and
 * ends.
 */
export async function runWorkload(
  client: PeerClient,
  job: RunJob,
  onEdge: (edge: 'begins' | 'ends') => void,
): Promise<LoadCounts> {
  const { workload, inFlight, warmupSeconds, seconds } = job;
  await client.takeRoute(job.route);
  const random = seededRandom(job.seed);
  const chooser = new KeyChooser(workload.dataset.records, workload.keys, random);
  const value = randomValue(workload.dataset.valueBytes, random);
  const { watchers } = workload;
  const hearing = watchers === undefined ? undefined : await Hearing.begin(client, workload.dataset, watchers);
  const operations = new Operations({ client, job, chooser, random, value, hearing });
  const run = new LoadRun({
    clock: systemClock,
    pressure: { type: 'closed', concurrency: inFlight },
    operate: () => operations.next(),
    failureOf,
    warmupSeconds,
    seconds,
    answerLimitMs,
    onEdge,
  });
  await run.run();
  await hearing?.end();
  const { missed, inserted } = operations;
  return { ...countsOf(run.measurements), ...run.clientWork, missed, inserted };
}

function countsOf(measurements: Measurements): Pick<LoadCounts, 'operations' | 'seconds' | 'latencies' | 'errors'> {
  const { okInTime: operations, errors } = measurements;
  const seconds = measurements.seconds(systemClock.nowMs());
  return { operations, seconds, latencies: measurements.latencyCounts(), errors };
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
  const perPiece = Math.max(1, Math.min(largestLoadBatch, Math.floor(loadBatchBytes / valueBytes)));
  const measurements = new Measurements(systemClock.nowMs(), Number.POSITIVE_INFINITY);
  const meter = new ClientMeter();
  await inPieces({ count, perPiece, atOnce: loadBatchesInFlight }, async (from, to) => {
    const keys = Array.from({ length: to - from }, (_, at) => keyOf(dataset, from + at));
    const sentMs = systemClock.nowMs();
    await putStubbornly(client, keys, value);
    measurements.succeeded({ dueMs: sentMs, sentMs, finishedMs: systemClock.nowMs() }, keys.length);
    onLoaded(keys.length);
  });
  measurements.close(systemClock.nowMs());
  return { ...countsOf(measurements), ...meter.end(), missed: 0, inserted: 0 };
}

/** Retries with backoff, which is safe because these puts are idempotent. */
async function putStubbornly(client: PeerClient, keys: readonly string[], value: Buffer): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await client.putMany(keys, value);
    } catch (error) {
      const isOperating = isRingraftError(error) || error instanceof PeerError;
      if (!isOperating || attempt === loadAttempts) throw error;
      await pause(systemClock, loadBackoff.delayMs(attempt - 1));
    }
  }
}
