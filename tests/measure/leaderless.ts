/**
 * Goal: compare the latency of puts and gets in leaderless buckets and in a Raft bucket. Method: one cluster has one
 * bucket of each kind. Every round measures all of them in a different order, and the medians are compared.
 */
import { seededRandom, systemClock } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/quantities.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { forEachChunk, KeyChooser, LoadRun, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import {
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { roundTo, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  rounds: { default: 5, min: 1, description: 'measurements of each case' },
  seconds: { default: 3, min: 1, description: 'duration of each measurement' },
  'in-flight': { defaults: [1, 256], min: 1, description: 'operations in flight' },
  keys: { default: 100_000, min: 1, description: 'keys per bucket' },
  'value-bytes': { default: 256, min: 1, description: 'size of each value' },
};
type Options = MeasurementContext<{
  readonly rounds: number;
  readonly seconds: number;
  readonly 'in-flight': readonly number[];
  readonly keys: number;
  readonly 'value-bytes': number;
}>['options'];

const leaderless = { mode: 'leaderless', merge: 'siblings' } as const;
const buckets = [
  { name: 'led', id: 1, label: 'with a leader', settings: {} },
  { name: 'two', id: 2, label: 'leaderless, W=2 R=2', settings: { ...leaderless, writeQuorum: 2, readQuorum: 2 } },
  { name: 'one', id: 3, label: 'leaderless, W=1 R=1', settings: { ...leaderless, writeQuorum: 1, readQuorum: 1 } },
] as const;
type Bucket = (typeof buckets)[number];
const operations = ['put', 'get'] as const;
type Operation = (typeof operations)[number];

type LatencyRound = { readonly perSecond: number; readonly p50Ms: number };

const keyOf = (number: number): Buffer => Buffer.from(numberedKey('measured', number));

async function fillBucket(client: RingraftClient, { name }: Bucket, options: Options): Promise<void> {
  const value = randomValue(options['value-bytes'], seededRandom(1));
  await forEachChunk({ count: options.keys, chunkSize: 512, concurrency: 4 }, async (from, to) => {
    const pairs = Array.from({ length: to - from }, (_, index) => [keyOf(from + index), value] as const);
    for (const outcome of await client.putMany(name, pairs)) if (!outcome.ok) throw outcome.error;
  });
}

async function measureOnce(
  { options, violations }: MeasurementContext<Options>,
  client: RingraftClient,
  { name }: Bucket,
  operation: Operation,
  concurrency: number,
): Promise<LatencyRound> {
  const random = seededRandom(2);
  const value = randomValue(options['value-bytes'], random);
  const chooser = new KeyChooser(options.keys, 'uniform', random);
  const runOperation = async (): Promise<number> => {
    const key = keyOf(chooser.next());
    if (operation === 'put') await client.put(name, key, value);
    else if ((await client.get(name, key)) === undefined) violations.add(`${name} has lost ${key}`);
    return 1;
  };
  const intensity = { type: 'closed', concurrency } as const;
  const run = new LoadRun({
    clock: systemClock,
    intensity,
    runOperation,
    warmupSeconds: 1,
    seconds: options.seconds,
    responseTimeoutMs: operationTimeoutMs,
  });
  await run.run();
  const { okBeforeEnd, errors } = run.measurements;
  for (const [code, times] of Object.entries(errors)) violations.add(`${name}: ${times} times ${code}`);
  return { perSecond: okBeforeEnd / options.seconds, p50Ms: run.measurements.latencyMs().p50 };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options, measuredCluster, log } = context;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  for (const bucket of buckets) await fillBucket(client, bucket, options);
  log(`${formatCount(options.keys)} keys are in each bucket`);
  const results: { operation: Operation; inFlight: number; bucket: Bucket; perSecond: number; p50Ms: number }[] = [];
  for (const operation of operations) {
    for (const inFlight of options['in-flight']) {
      const rounds = new Map<Bucket, LatencyRound[]>(buckets.map((bucket) => [bucket, []]));
      for (let round = 0; round < options.rounds; round++) {
        const bucketOrder = buckets.map((_, index) => buckets[(index + round) % buckets.length] as Bucket);
        for (const bucket of bucketOrder) {
          rounds.get(bucket)?.push(await measureOnce(context, client, bucket, operation, inFlight));
        }
      }
      for (const [bucket, bucketRounds] of rounds) {
        const perSecond = summaryOf(bucketRounds.map((result) => result.perSecond)).p50;
        results.push({
          operation,
          inFlight,
          bucket,
          perSecond,
          p50Ms: summaryOf(bucketRounds.map((result) => result.p50Ms)).p50,
        });
      }
      log(`${operation}, ${inFlight} in flight: done`);
    }
  }
  return buildResult(results);
}

type BucketCaseResult = LatencyRound & {
  readonly operation: Operation;
  readonly inFlight: number;
  readonly bucket: Bucket;
};

function buildResult(found: readonly BucketCaseResult[]): MeasurementResult {
  const facts = found.map(({ operation, inFlight, bucket, perSecond, p50Ms }) => {
    const raftResult = found.find(
      (result) => result.operation === operation && result.inFlight === inFlight,
    ) as BucketCaseResult;
    const ratios = {
      operations: roundTo(perSecond / raftResult.perSecond, 2),
      latency: roundTo(p50Ms / raftResult.p50Ms, 2),
    };
    return { operation, inFlight, bucket: bucket.label, perSecond: Math.round(perSecond), p50Ms, ratios };
  });
  return {
    sections: [
      {
        title: 'Medians, and how many times those of the bucket with a leader they are',
        columns: ['', 'IN FLIGHT', 'BUCKET', 'PER SECOND', 'TIMES', 'P50 ms', 'TIMES'],
        rows: facts.map(({ operation, inFlight, bucket, perSecond, p50Ms, ratios }) => [
          operation,
          inFlight,
          bucket,
          formatCount(perSecond),
          ratios.operations.toFixed(2),
          p50Ms.toFixed(2),
          ratios.latency.toFixed(2),
        ]),
      },
    ],
    stats: { found: facts },
  };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'leaderless',
  summary: 'puts and gets of leaderless buckets compared with a Raft bucket',
  optionSpecs,
  clusterOptionsOf: () => ({
    shards: 16,
    settings: { buckets: buckets.map(({ name, id, settings }) => ({ name, id, ...settings })) },
  }),
  measure,
};
runProgram(program);
