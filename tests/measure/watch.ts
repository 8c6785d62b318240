/**
 * Goal: measure the cost of waiting watches, and how soon watchers receive a change. Method: one idle node is measured
 * without watches, then with many, with and without heartbeats. Then many watchers on one node receive the same change.
 * In a cluster of three, one watcher receives writes that come one at a time, and writes at a steady rate.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatCount } from '../../src/base/text/quantities.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { type Summary, summaryOf } from './figures.js';
import { checkProcessorTime, processorSeconds } from './processor-time.js';
import {
  bucket,
  type Measurement,
  main,
  operationTimeoutMs,
  type Program,
  type Section,
  type Stage,
} from './program.js';
import { startWatchers } from './waiting-watchers.js';

const specs = {
  waiting: { default: 10_000, least: 1, describe: 'watches that wait at one node' },
  seconds: { default: 60, least: 1, describe: 'duration of the idle phase' },
  connections: { default: 4, least: 1, describe: 'connections that the watchers share' },
  watchers: { default: 1000, least: 1, describe: 'watchers that receive the same change' },
  changes: { default: 200, least: 1, describe: 'sequential changes that all watchers receive' },
  writes: { default: 2000, least: 1, describe: 'writes that one watcher receives, one at a time and at a steady rate' },
  rate: { default: 200, least: 1, describe: 'writes per second in the steady phase' },
  shards: { default: 16, least: 1, describe: 'number of shards' },
};
type Options = { readonly [Name in keyof typeof specs]: number };

const target = { percent: 2, megabytes: 100 };
const waitMs = 300_000;
/** Long enough for the initial requests to finish and their garbage to be collected. */
const restMs = 10_000;
const betweenMs = 20;
/** The first rounds warm up the JIT compiler. */
const warmups = 100;

type Idle = { readonly percent: number; readonly megabytes: number; readonly heapMegabytes: number };

async function leftAlone({ options, measured }: Stage<Options>, client: RingraftClient): Promise<Idle> {
  const [node = ''] = measured.nodeIds;
  await sleep(restMs);
  const pid = measured.pidOf(node);
  const [cpuBefore, beganMs] = [processorSeconds(pid), performance.now()];
  await sleep(options.seconds * 1000);
  const percent = (100_000 * (processorSeconds(pid) - cpuBefore)) / (performance.now() - beganMs);
  const { memory } = await client.nodeStatus(node);
  return { percent, megabytes: memory.residentBytes / 1e6, heapMegabytes: memory.heapBytes / 1e6 };
}

/** Each measurement gets a fresh node, because a node that had watches keeps some of their memory. */
async function waiting(
  stage: Stage<Options>,
  hasBeat: boolean,
): Promise<{ readonly before: Idle; readonly waiting: Idle }> {
  const { options, violations, say } = stage;
  const measured = await stage.next({ nodes: 1, shards: options.shards });
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  const before = await leftAlone({ ...stage, measured }, client);
  const watchers = await startWatchers({
    url: measured.cluster.nats.url,
    connections: options.connections,
    watchers: options.waiting,
    hasBeat,
    timeoutMs: waitMs,
    prefixOf: (watcher) => `waiting/${watcher}/`,
    onEvents: () => violations.add('a watcher was told of something, and nothing happened'),
  });
  const found = { before, waiting: await leftAlone({ ...stage, measured }, client) };
  if (hasBeat === (watchers.beats === 0)) violations.add(`${watchers.beats} beats came`);
  say(`${options.waiting} watches ${hasBeat ? 'with' : 'without'} beats: ${JSON.stringify(found)}`);
  await watchers.close();
  return found;
}

type Spread = {
  /** The times from the acknowledgement of the write until the first, the median and the last watcher has it. */
  readonly firstMs: readonly number[];
  readonly medianMs: readonly number[];
  readonly lastMs: readonly number[];
  /** The node's processor time for a write and all that follows from it. */
  readonly processorMs: number;
};

/** Makes one change at a time, each after all watchers have received the previous one. */
async function sameChange(stage: Stage<Options>): Promise<Spread> {
  const { options } = stage;
  const measured = await stage.next({ nodes: 1, shards: options.shards });
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  let heardMs: number[] = [];
  let all: () => void = () => {};
  const watchers = await startWatchers({
    url: measured.cluster.nats.url,
    connections: options.connections,
    watchers: options.watchers,
    hasBeat: true,
    timeoutMs: waitMs,
    prefixOf: () => 'same/',
    onEvents: (_keys, atMs) => {
      heardMs.push(atMs);
      if (heardMs.length === options.watchers) all();
    },
  });
  const [firstMs, medianMs, lastMs]: [number[], number[], number[]] = [[], [], []];
  const processorNow = (): number => 1000 * processorSeconds(measured.pidOf(measured.nodeIds[0] ?? ''));
  let beforeMs = 0;
  for (let change = -warmups; change < options.changes; change++) {
    if (change === 0) beforeMs = processorNow();
    heardMs = [];
    const isHeard = new Promise<void>((resolve) => {
      all = resolve;
    });
    await client.put(bucket, 'same/key', `value ${change}`);
    const ackedMs = performance.now();
    await isHeard;
    // The watchers' next requests are part of the cost.
    await sleep(betweenMs);
    if (change < 0) continue;
    const { p50, max } = summaryOf(heardMs);
    firstMs.push((heardMs[0] as number) - ackedMs);
    medianMs.push(p50 - ackedMs);
    lastMs.push(max - ackedMs);
  }
  const processorMs = (processorNow() - beforeMs) / options.changes;
  await watchers.close();
  return { firstMs, medianMs, lastMs, processorMs };
}

type Told = { sentMs: number; ackedMs: number; heardMs: number };
type Delays = { readonly name: string; readonly acked: Summary; readonly heard: Summary; readonly between: Summary };

/** The delivery delays of writes to one watcher, in a cluster of three. */
async function delays(stage: Stage<Options>): Promise<readonly Delays[]> {
  const { options, violations } = stage;
  const measured = await stage.next({ nodes: 3, shards: options.shards });
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  const told = new Map<string, Told>();
  let onHeard: () => void = () => {};
  const watcher = await startWatchers({
    url: measured.cluster.nats.url,
    connections: 1,
    watchers: 1,
    hasBeat: true,
    timeoutMs: waitMs,
    prefixOf: () => 'told/',
    onEvents: (keys, atMs) => {
      for (const key of keys) (told.get(key) as Told).heardMs = atMs;
      onHeard();
    },
  });
  const write = async (key: string): Promise<void> => {
    const one: Told = { sentMs: performance.now(), ackedMs: Number.NaN, heardMs: Number.NaN };
    told.set(key, one);
    await client.put(bucket, key, 'a value');
    one.ackedMs = performance.now();
  };
  const untilHeard = async (key: string): Promise<void> => {
    while (Number.isNaN((told.get(key) as Told).heardMs)) {
      await new Promise<void>((resolve) => {
        onHeard = resolve;
      });
    }
  };
  const single = async (at: number): Promise<void> => {
    const key = `told/single/${at}`;
    await write(key);
    await untilHeard(key);
  };
  const steady = async (count: number): Promise<void> => {
    const beganMs = performance.now();
    const writes: Promise<void>[] = [];
    for (let at = 0; at < count; at++) {
      const leftMs = beganMs + (1000 * at) / options.rate - performance.now();
      if (leftMs > 0) await sleep(leftMs);
      writes.push(write(`told/steady/${at}`));
    }
    await Promise.all(writes);
    for (let at = 0; at < count; at++) await untilHeard(`told/steady/${at}`);
  };
  const found: Delays[] = [];
  const take = (name: string): void => {
    const all = [...told.values()];
    told.clear();
    if (all.length !== options.writes) violations.add(`${name}: ${all.length} writes`);
    found.push({
      name,
      acked: summaryOf(all.map(({ sentMs, ackedMs }) => ackedMs - sentMs)),
      heard: summaryOf(all.map(({ sentMs, heardMs }) => heardMs - sentMs)),
      between: summaryOf(all.map(({ ackedMs, heardMs }) => heardMs - ackedMs)),
    });
  };
  for (let at = 0; at < warmups; at++) await single(at);
  told.clear();
  for (let at = 0; at < options.writes; at++) await single(at);
  take('one at a time');
  await steady(options.writes);
  take(`${options.rate} a second`);
  await watcher.close();
  return found;
}

const shownPair = ({ p50, p99 }: Summary): readonly string[] => [p50.toFixed(2), p99.toFixed(2)];

async function measure(stage: Stage<Options>): Promise<Measurement> {
  checkProcessorTime();
  const { options, say } = stage;
  const told = await delays(stage);
  say('one watcher has heard of all writes');
  const same = await sameChange(stage);
  say(`${options.watchers} watchers have heard of all changes`);
  const alone = [
    { name: 'without beats', ...(await waiting(stage, false)) },
    { name: 'with beats', ...(await waiting(stage, true)) },
  ];
  const sections: readonly Section[] = [
    {
      title: 'Writes that one watcher hears of, in ms',
      columns: ['', 'WRITE TO ACK P50', 'P99', 'WRITE TO EVENT P50', 'P99', 'ACK TO EVENT P50', 'P99'],
      rows: told.map(({ name, acked, heard, between }) => [name, ...[acked, heard, between].flatMap(shownPair)]),
    },
    {
      title: `One change and ${formatCount(options.watchers)} watchers at one node, in ms after the acknowledgement`,
      columns: ['', 'P50', 'P99'],
      rows: [
        ['the first has it', ...shownPair(summaryOf(same.firstMs))],
        ['half of them have it', ...shownPair(summaryOf(same.medianMs))],
        ['the last has it', ...shownPair(summaryOf(same.lastMs))],
        ['processor time of the node', same.processorMs.toFixed(1), '-'],
      ],
    },
    {
      title: `${formatCount(options.waiting)} watches that wait at one node, beside the same node before`,
      columns: ['', 'CPU BEFORE', 'CPU', 'MORE', 'TARGET', 'MB BEFORE', 'MB', 'MORE', 'TARGET'],
      rows: alone.map(({ name, before, waiting: now }) => [
        name,
        ...[before.percent, now.percent, now.percent - before.percent].map((one) => `${one.toFixed(2)} %`),
        `${target.percent} %`,
        before.megabytes.toFixed(0),
        now.megabytes.toFixed(0),
        (now.megabytes - before.megabytes).toFixed(0),
        target.megabytes,
      ]),
    },
  ];
  return { sections, facts: { delays: told, sameChange: same, waiting: alone } };
}

const program: Program<typeof specs> = {
  name: 'watch',
  summary: 'the cost of idle watches, and the latency of change notifications',
  specs,
  clusterOf: ({ shards }) => ({ shards }),
  measure,
};
main(program);
