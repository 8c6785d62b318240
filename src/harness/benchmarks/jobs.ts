/** What a load process does for its parent: run a workload, or store a dataset; against any system alike. */
import { isRingraftError, pause, seededRandom, systemClock } from '../../base/index.js';
import {
  ClientMeter,
  type FailureOf,
  inPieces,
  KeyChooser,
  LoadRun,
  Measurements,
  operatingFailure,
  randomValue,
} from '../../tools/load-generator/index.js';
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
const firstPauseMs = 10;

const failureOf: FailureOf = (error) => (error instanceof PeerError ? error : operatingFailure(error));

/** So many operations in flight, each answer followed by the next operation. `onEdge` is called when counting begins and when it ends. */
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

/** Stores every key of a dataset once, in batches. Errors are not counted but thrown: what is read must be there. */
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

/** Puts are the same when they are repeated. */
async function putStubbornly(client: PeerClient, keys: readonly string[], value: Buffer): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await client.putMany(keys, value);
    } catch (error) {
      const isOperating = isRingraftError(error) || error instanceof PeerError;
      if (!isOperating || attempt === loadAttempts) throw error;
      await pause(systemClock, firstPauseMs * 2 ** (attempt - 1));
    }
  }
}
