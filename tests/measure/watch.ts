/**
 * Goal: measure the cost of waiting watches, and how soon watchers receive a change. Method: one idle node is measured
 * without watches, then with many, with and without heartbeats. Then many watchers on one node receive the same change.
 * In a cluster of three, one watcher receives writes that come one at a time, and writes at a steady rate.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatCount } from '../../src/base/text/quantities.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { cpuSeconds } from '../support/real-cluster/process-stats.js';
import { startWatchers } from './load/long-poll-watchers.js';
import { requireCpuTime } from './runner/options.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  type ReportSection,
  runProgram,
} from './runner/program.js';
import { type PercentileSummary, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  waiting: { default: 10_000, min: 1, description: 'watches that wait at one node' },
  seconds: { default: 60, min: 1, description: 'duration of the idle phase' },
  connections: { default: 4, min: 1, description: 'connections that the watchers share' },
  watchers: { default: 1000, min: 1, description: 'watchers that receive the same change' },
  changes: { default: 200, min: 1, description: 'sequential changes that all watchers receive' },
  writes: {
    default: 2000,
    min: 1,
    description: 'writes that one watcher receives, one at a time and at a steady rate',
  },
  rate: { default: 200, min: 1, description: 'writes per second in the steady phase' },
  shards: { default: 16, min: 1, description: 'number of shards' },
};
type Options = { readonly [Name in keyof typeof optionSpecs]: number };

const target = { percent: 2, megabytes: 100 };
const pollTimeoutMs = 300_000;
/** Long enough for the initial requests to finish and their garbage to be collected. */
const settleMs = 10_000;
const changeGapMs = 20;
/** The first rounds warm up the JIT compiler. */
const warmups = 100;

type IdleUsage = { readonly percent: number; readonly megabytes: number; readonly heapMegabytes: number };

async function measureIdleUsage(
  { options, measuredCluster }: MeasurementContext<Options>,
  client: RingraftClient,
): Promise<IdleUsage> {
  const [node = ''] = measuredCluster.nodeIds;
  await sleep(settleMs);
  const pid = measuredCluster.pidOf(node);
  const [cpuBefore, startedMs] = [cpuSeconds(pid), performance.now()];
  await sleep(options.seconds * 1000);
  const percent = (100_000 * (cpuSeconds(pid) - cpuBefore)) / (performance.now() - startedMs);
  const { memory } = await client.nodeStatus(node);
  return { percent, megabytes: memory.residentBytes / 1e6, heapMegabytes: memory.heapBytes / 1e6 };
}

/** Each measurement gets a fresh node, because a node that had watches keeps some of their memory. */
async function measureWaitingWatches(
  context: MeasurementContext<Options>,
  hasHeartbeat: boolean,
): Promise<{ readonly before: IdleUsage; readonly waiting: IdleUsage }> {
  const { options, violations, log } = context;
  const measuredCluster = await context.nextCluster({ nodes: 1, shards: options.shards });
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  const before = await measureIdleUsage({ ...context, measuredCluster }, client);
  const watchers = await startWatchers({
    url: measuredCluster.cluster.nats.url,
    connections: options.connections,
    watchers: options.waiting,
    hasHeartbeat,
    timeoutMs: pollTimeoutMs,
    prefixOf: (watcher) => `waiting/${watcher}/`,
    onEvents: () => violations.add('a watcher was told of something, and nothing happened'),
  });
  const usage = { before, waiting: await measureIdleUsage({ ...context, measuredCluster }, client) };
  if (hasHeartbeat === (watchers.heartbeats === 0)) violations.add(`${watchers.heartbeats} beats came`);
  log(`${options.waiting} watches ${hasHeartbeat ? 'with' : 'without'} beats: ${JSON.stringify(usage)}`);
  await watchers.close();
  return usage;
}

type FanOutResult = {
  /** The times from the acknowledgement of the write until the first, the median and the last watcher has it. */
  readonly firstMs: readonly number[];
  readonly medianMs: readonly number[];
  readonly lastMs: readonly number[];
  /** The node's processor time for a write and all that follows from it. */
  readonly processorMs: number;
};

/** Makes one change at a time, each after all watchers have received the previous one. */
async function measureFanOut(context: MeasurementContext<Options>): Promise<FanOutResult> {
  const { options } = context;
  const measuredCluster = await context.nextCluster({ nodes: 1, shards: options.shards });
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  let receivedMs: number[] = [];
  let onAllReceived: () => void = () => {};
  const watchers = await startWatchers({
    url: measuredCluster.cluster.nats.url,
    connections: options.connections,
    watchers: options.watchers,
    hasHeartbeat: true,
    timeoutMs: pollTimeoutMs,
    prefixOf: () => 'same/',
    onEvents: (_keys, atMs) => {
      receivedMs.push(atMs);
      if (receivedMs.length === options.watchers) onAllReceived();
    },
  });
  const [firstMs, medianMs, lastMs]: [number[], number[], number[]] = [[], [], []];
  const cpuNowMs = (): number => 1000 * cpuSeconds(measuredCluster.pidOf(measuredCluster.nodeIds[0] ?? ''));
  let beforeMs = 0;
  for (let change = -warmups; change < options.changes; change++) {
    if (change === 0) beforeMs = cpuNowMs();
    receivedMs = [];
    const allReceived = new Promise<void>((resolve) => {
      onAllReceived = resolve;
    });
    await client.put(bucket, 'same/key', `value ${change}`);
    const ackedMs = performance.now();
    await allReceived;
    // The watchers' next requests are part of the cost.
    await sleep(changeGapMs);
    if (change < 0) continue;
    const { p50, max } = summaryOf(receivedMs);
    firstMs.push((receivedMs[0] as number) - ackedMs);
    medianMs.push(p50 - ackedMs);
    lastMs.push(max - ackedMs);
  }
  const processorMs = (cpuNowMs() - beforeMs) / options.changes;
  await watchers.close();
  return { firstMs, medianMs, lastMs, processorMs };
}

type WriteTiming = { sentMs: number; ackedMs: number; receivedMs: number };
type DeliveryDelays = {
  readonly name: string;
  readonly acked: PercentileSummary;
  readonly heard: PercentileSummary;
  readonly between: PercentileSummary;
};

/** The delivery delays of writes to one watcher, in a cluster of three. */
async function measureDelays(context: MeasurementContext<Options>): Promise<readonly DeliveryDelays[]> {
  const { options, violations } = context;
  const measuredCluster = await context.nextCluster({ nodes: 3, shards: options.shards });
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  const timings = new Map<string, WriteTiming>();
  let onReceived: () => void = () => {};
  const watcher = await startWatchers({
    url: measuredCluster.cluster.nats.url,
    connections: 1,
    watchers: 1,
    hasHeartbeat: true,
    timeoutMs: pollTimeoutMs,
    prefixOf: () => 'told/',
    onEvents: (keys, atMs) => {
      for (const key of keys) (timings.get(key) as WriteTiming).receivedMs = atMs;
      onReceived();
    },
  });
  const write = async (key: string): Promise<void> => {
    const timing: WriteTiming = { sentMs: performance.now(), ackedMs: Number.NaN, receivedMs: Number.NaN };
    timings.set(key, timing);
    await client.put(bucket, key, 'a value');
    timing.ackedMs = performance.now();
  };
  const waitUntilReceived = async (key: string): Promise<void> => {
    while (Number.isNaN((timings.get(key) as WriteTiming).receivedMs)) {
      await new Promise<void>((resolve) => {
        onReceived = resolve;
      });
    }
  };
  const writeAndWait = async (index: number): Promise<void> => {
    const key = `told/single/${index}`;
    await write(key);
    await waitUntilReceived(key);
  };
  const writeSteadily = async (count: number): Promise<void> => {
    const startedMs = performance.now();
    const writes: Promise<void>[] = [];
    for (let index = 0; index < count; index++) {
      const remainingMs = startedMs + (1000 * index) / options.rate - performance.now();
      if (remainingMs > 0) await sleep(remainingMs);
      writes.push(write(`told/steady/${index}`));
    }
    await Promise.all(writes);
    for (let index = 0; index < count; index++) await waitUntilReceived(`told/steady/${index}`);
  };
  const results: DeliveryDelays[] = [];
  const summarize = (name: string): void => {
    const all = [...timings.values()];
    timings.clear();
    if (all.length !== options.writes) violations.add(`${name}: ${all.length} writes`);
    results.push({
      name,
      acked: summaryOf(all.map(({ sentMs, ackedMs }) => ackedMs - sentMs)),
      heard: summaryOf(all.map(({ sentMs, receivedMs }) => receivedMs - sentMs)),
      between: summaryOf(all.map(({ ackedMs, receivedMs }) => receivedMs - ackedMs)),
    });
  };
  for (let index = 0; index < warmups; index++) await writeAndWait(index);
  timings.clear();
  for (let index = 0; index < options.writes; index++) await writeAndWait(index);
  summarize('one at a time');
  await writeSteadily(options.writes);
  summarize(`${options.rate} a second`);
  await watcher.close();
  return results;
}

const formatPair = ({ p50, p99 }: PercentileSummary): readonly string[] => [p50.toFixed(2), p99.toFixed(2)];

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  requireCpuTime();
  const { options, log } = context;
  const deliveryDelays = await measureDelays(context);
  log('one watcher has heard of all writes');
  const fanOut = await measureFanOut(context);
  log(`${options.watchers} watchers have heard of all changes`);
  const idleUsages = [
    { name: 'without beats', ...(await measureWaitingWatches(context, false)) },
    { name: 'with beats', ...(await measureWaitingWatches(context, true)) },
  ];
  const sections: readonly ReportSection[] = [
    {
      title: 'Writes that one watcher hears of, in ms',
      columns: ['', 'WRITE TO ACK P50', 'P99', 'WRITE TO EVENT P50', 'P99', 'ACK TO EVENT P50', 'P99'],
      rows: deliveryDelays.map(({ name, acked, heard, between }) => [
        name,
        ...[acked, heard, between].flatMap(formatPair),
      ]),
    },
    {
      title: `One change and ${formatCount(options.watchers)} watchers at one node, in ms after the acknowledgement`,
      columns: ['', 'P50', 'P99'],
      rows: [
        ['the first has it', ...formatPair(summaryOf(fanOut.firstMs))],
        ['half of them have it', ...formatPair(summaryOf(fanOut.medianMs))],
        ['the last has it', ...formatPair(summaryOf(fanOut.lastMs))],
        ['processor time of the node', fanOut.processorMs.toFixed(1), '-'],
      ],
    },
    {
      title: `${formatCount(options.waiting)} watches that wait at one node, beside the same node before`,
      columns: ['', 'CPU BEFORE', 'CPU', 'MORE', 'TARGET', 'MB BEFORE', 'MB', 'MORE', 'TARGET'],
      rows: idleUsages.map(({ name, before, waiting: withWatches }) => [
        name,
        ...[before.percent, withWatches.percent, withWatches.percent - before.percent].map(
          (percent) => `${percent.toFixed(2)} %`,
        ),
        `${target.percent} %`,
        before.megabytes.toFixed(0),
        withWatches.megabytes.toFixed(0),
        (withWatches.megabytes - before.megabytes).toFixed(0),
        target.megabytes,
      ]),
    },
  ];
  return { sections, stats: { delays: deliveryDelays, sameChange: fanOut, waiting: idleUsages } };
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'watch',
  summary: 'the cost of idle watches, and the latency of change notifications',
  optionSpecs,
  clusterOptionsOf: ({ shards }) => ({ shards }),
  measure,
};
runProgram(program);
