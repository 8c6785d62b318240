/**
 * Goal: compare the latency of puts and gets in leaderless buckets and in a Raft bucket. Method: one cluster has one
 * bucket of each kind. Every round measures all of them in a different order, and the medians are compared.
 */
import { seededRandom, systemClock } from '../../src/base/index.js';
import { formatCount } from '../../src/base/text/quantities.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { inPieces, KeyChooser, LoadRun, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import { rounded, summaryOf } from './figures.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  rounds: { default: 5, least: 1, describe: 'measurements of each case' },
  seconds: { default: 3, least: 1, describe: 'duration of each measurement' },
  'in-flight': { defaults: [1, 256], least: 1, describe: 'operations in flight' },
  keys: { default: 100_000, least: 1, describe: 'keys per bucket' },
  'value-bytes': { default: 256, least: 1, describe: 'size of each value' },
};
type Options = Stage<{
  readonly rounds: number;
  readonly seconds: number;
  readonly 'in-flight': readonly number[];
  readonly keys: number;
  readonly 'value-bytes': number;
}>['options'];

const leaderless = { mode: 'leaderless', merge: 'siblings' } as const;
const buckets = [
  { name: 'led', id: 1, what: 'with a leader', settings: {} },
  { name: 'two', id: 2, what: 'leaderless, W=2 R=2', settings: { ...leaderless, writeQuorum: 2, readQuorum: 2 } },
  { name: 'one', id: 3, what: 'leaderless, W=1 R=1', settings: { ...leaderless, writeQuorum: 1, readQuorum: 1 } },
] as const;
type Bucket = (typeof buckets)[number];
const operations = ['put', 'get'] as const;
type Operation = (typeof operations)[number];

type Round = { readonly perSecond: number; readonly p50Ms: number };

const keyOf = (number: number): Buffer => Buffer.from(numberedKey('measured', number));

async function fill(client: RingraftClient, { name }: Bucket, options: Options): Promise<void> {
  const value = randomValue(options['value-bytes'], seededRandom(1));
  await inPieces({ count: options.keys, perPiece: 512, atOnce: 4 }, async (from, to) => {
    const pairs = Array.from({ length: to - from }, (_, at) => [keyOf(from + at), value] as const);
    for (const one of await client.putMany(name, pairs)) if (!one.ok) throw one.error;
  });
}

async function measureOnce(
  { options, violations }: Stage<Options>,
  client: RingraftClient,
  { name }: Bucket,
  operation: Operation,
  concurrency: number,
): Promise<Round> {
  const random = seededRandom(2);
  const value = randomValue(options['value-bytes'], random);
  const chooser = new KeyChooser(options.keys, 'uniform', random);
  const operate = async (): Promise<number> => {
    const key = keyOf(chooser.next());
    if (operation === 'put') await client.put(name, key, value);
    else if ((await client.get(name, key)) === undefined) violations.add(`${name} has lost ${key}`);
    return 1;
  };
  const pressure = { type: 'closed', concurrency } as const;
  const run = new LoadRun({
    clock: systemClock,
    pressure,
    operate,
    warmupSeconds: 1,
    seconds: options.seconds,
    answerLimitMs: operationTimeoutMs,
  });
  await run.run();
  const { okInTime, errors } = run.measurements;
  for (const [code, times] of Object.entries(errors)) violations.add(`${name}: ${times} times ${code}`);
  return { perSecond: okInTime / options.seconds, p50Ms: run.measurements.latencyMs().p50 };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, measured, say } = stage;
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  for (const bucket of buckets) await fill(client, bucket, options);
  say(`${formatCount(options.keys)} keys are in each bucket`);
  const found: { operation: Operation; inFlight: number; bucket: Bucket; perSecond: number; p50Ms: number }[] = [];
  for (const operation of operations) {
    for (const inFlight of options['in-flight']) {
      const rounds = new Map<Bucket, Round[]>(buckets.map((bucket) => [bucket, []]));
      for (let round = 0; round < options.rounds; round++) {
        const order = buckets.map((_, at) => buckets[(at + round) % buckets.length] as Bucket);
        for (const bucket of order) {
          rounds.get(bucket)?.push(await measureOnce(stage, client, bucket, operation, inFlight));
        }
      }
      for (const [bucket, all] of rounds) {
        const perSecond = summaryOf(all.map((one) => one.perSecond)).p50;
        found.push({ operation, inFlight, bucket, perSecond, p50Ms: summaryOf(all.map((one) => one.p50Ms)).p50 });
      }
      say(`${operation}, ${inFlight} in flight: done`);
    }
  }
  return result(found);
}

type Found = Round & { readonly operation: Operation; readonly inFlight: number; readonly bucket: Bucket };

function result(found: readonly Found[]): Measurement {
  const facts = found.map(({ operation, inFlight, bucket, perSecond, p50Ms }) => {
    const led = found.find((one) => one.operation === operation && one.inFlight === inFlight) as Found;
    const ratios = { operations: rounded(perSecond / led.perSecond, 2), latency: rounded(p50Ms / led.p50Ms, 2) };
    return { operation, inFlight, bucket: bucket.what, perSecond: Math.round(perSecond), p50Ms, ratios };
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
    facts: { found: facts },
  };
}

const program: Program<typeof specs> = {
  name: 'leaderless',
  summary: 'puts and gets of leaderless buckets compared with a Raft bucket',
  specs,
  clusterOf: () => ({
    shards: 16,
    settings: { buckets: buckets.map(({ name, id, settings }) => ({ name, id, ...settings })) },
  }),
  measure,
};
main(program);
