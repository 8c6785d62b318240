/** The steps that `big-data` takes one cluster through. Every value that is read is verified. */
import { formatBytes, formatCount } from '../../../src/base/text/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { numberedKey } from '../../../src/tools/load-generator/index.js';
import { cpuSeconds, diskBytesWritten, peakResidentBytes } from '../../support/real-cluster/process-stats.js';
import { waitUntilPlaced } from '../cluster/placement.js';
import { restartOne } from '../cluster/restart-timing.js';
import { VersionedDataSet } from '../load/data-set.js';
import { shardTagsOf } from '../load/keys.js';
import { bucket, type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import { formatSeconds, summaryOf } from '../runner/statistics.js';

export type BigDataOptions = { readonly keys: number; readonly value: number; readonly seconds: number };

const formatRate = (rate: number): string => `${formatCount(rate)}/s`;
const formatMicros = (time: number): string => `${time.toFixed(0)} µs`;
const formatMillis = (time: number): string => `${time.toFixed(0)} ms`;

export const scannedKeys = 50;
export const getsInFlight = 256;
export const scansInFlight = 16;

/** The title and the format of each figure, in the order of the table. */
export const statRows = {
  keys: ['keys loaded', formatCount],
  firstTenth: ['loading the first tenth', formatRate],
  lastTenth: ['loading the last tenth', formatRate],
  lastOfFirst: ['  the last as a share of the first', (share: number) => `${(100 * share).toFixed(0)} %`],
  loadMicros: ['  processor time of all nodes per key', formatMicros],
  amplification: ['  bytes written to disk per byte stored', (times: number) => times.toFixed(1)],
  gets: [`gets, ${getsInFlight} in flight`, formatRate],
  getsP99: ['  p99', formatMillis],
  scans: [`scans of ${scannedKeys} keys, ${scansInFlight} in flight`, formatRate],
  scansP99: ['  p99', formatMillis],
  servingMs: ['a start after SIGKILL, until it serves', formatSeconds],
  joinMs: ['a fourth node joins', formatSeconds],
  joinRate: ['  keys and values moved', (rate: number) => `${formatBytes(rate)}/s`],
  getsAfter: ['gets after that', formatRate],
  peakBytes: ['peak resident memory of a node', formatBytes],
} as const;

export type BigDataStats = { -readonly [Name in keyof typeof statRows]?: number };

const fillerBytes = 16 * 1024 * 1024;
const loadSteps = 10;
const joinTimeoutMs = 3_600_000;
const joiningNode = 'n4';

/** Operations per second, and their p99 latency. */
export async function measureRate(
  seconds: number,
  inFlight: number,
  operation: () => Promise<void>,
): Promise<readonly [perSecond: number, p99Ms: number]> {
  const latenciesMs: number[] = [];
  const startedMs = performance.now();
  const runWorker = async (): Promise<void> => {
    for (
      let operationStartMs = performance.now();
      operationStartMs < startedMs + 1000 * seconds;
      operationStartMs = performance.now()
    ) {
      await operation();
      latenciesMs.push(performance.now() - operationStartMs);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, runWorker));
  return [(1000 * latenciesMs.length) / (performance.now() - startedMs), summaryOf(latenciesMs).p99];
}

/** Loads `keys` keys in ten steps, and records the figures after each, since `write` may fail. */
export async function loadInTenths(
  keys: number,
  write: (from: number, to: number) => Promise<void>,
  stats: BigDataStats,
  log: (text: string) => void,
): Promise<void> {
  for (let step = 0; step < loadSteps; step++) {
    const [from, to] = [step, step + 1].map((boundary) => Math.floor((keys * boundary) / loadSteps)) as [
      number,
      number,
    ];
    const operationStartMs = performance.now();
    await write(from, to);
    stats.keys = to;
    stats.lastTenth = (1000 * (to - from)) / (performance.now() - operationStartMs);
    stats.firstTenth ??= stats.lastTenth;
    stats.lastOfFirst = stats.lastTenth / stats.firstTenth;
    log(`loading up to ${formatCount(to)}: ${formatRate(stats.lastTenth)}`);
  }
}

export const randomKeyNumber = (keys: number): number => Math.floor(Math.random() * (keys - scannedKeys));

async function scan(client: RingraftClient, from: number, onViolation: (description: string) => void): Promise<void> {
  const options = { gte: Buffer.from(numberedKey('data', from)), limit: scannedKeys, timeoutMs: operationTimeoutMs };
  let nextNumber = from;
  for await (const { key } of client.scan(bucket, options))
    if (`${key}` === numberedKey('data', nextNumber)) nextNumber++;
  if (nextNumber !== from + scannedKeys) onViolation(`a scan from key ${from} lacks key ${nextNumber}`);
}

export async function runBigDataScenario(context: MeasurementContext<BigDataOptions>): Promise<BigDataStats> {
  const { options, measuredCluster, violations, log } = context;
  const { keys, seconds } = options;
  measuredCluster.maxWaitMs = joinTimeoutMs;
  const client = await measuredCluster.startAll(operationTimeoutMs);
  const { map } = await measuredCluster.waitUntilSettled(client);
  const data = new VersionedDataSet(keys, options.value, fillerBytes);
  const storedBytes = keys * (numberedKey('data', 0).length + options.value);
  const perNode = (metricOf: (pid: number) => number): number[] =>
    measuredCluster.nodeIds.map((id) => metricOf(measuredCluster.pidOf(id)));
  const sumOverNodes = (metricOf: (pid: number) => number): number =>
    perNode(metricOf).reduce((total, value) => total + value, 0);
  const stats: BigDataStats = {};

  await loadInTenths(keys, (from, to) => data.write(client, from, to, () => {}), stats, log);
  stats.loadMicros = (1e6 * sumOverNodes(cpuSeconds)) / keys;
  const get = () => data.getOne(client, violations, randomKeyNumber(keys), operationTimeoutMs);
  [stats.gets, stats.getsP99] = await measureRate(seconds, getsInFlight, get);
  [stats.scans, stats.scansP99] = await measureRate(seconds, scansInFlight, () =>
    scan(client, randomKeyNumber(keys), (description) => violations.add(description)),
  );
  // Taken after the reads, so that it includes the compactions that the load left behind.
  stats.amplification = sumOverNodes(diskBytesWritten) / (map.replication * storedBytes);
  const peakBeforeKill = Math.max(...perNode(peakResidentBytes));
  log(`${formatRate(stats.gets)} gets, ${formatRate(stats.scans)} scans`);

  const writeWhileDown = (): Promise<void> => data.write(client, 0, 1000, () => {});
  stats.servingMs = (
    await restartOne(context, client, 'SIGKILL', 'n2', await shardTagsOf(map), writeWhileDown)
  ).servingMs;

  const { startedMs } = measuredCluster.join(joiningNode, 'z4');
  const hasJoined = (node: { id: string; replicas: number }): boolean => node.id === joiningNode && node.replicas > 0;
  await waitUntilPlaced(measuredCluster, client, ({ nodes }) => nodes.some(hasJoined), log);
  stats.joinMs = performance.now() - startedMs;
  const { shards } = (await measuredCluster.waitForPreferredLeaders(client)).map;
  const movedShards = shards.filter(({ replicas }) => replicas.some(({ nodeId }) => nodeId === joiningNode)).length;
  stats.joinRate = (1000 * storedBytes * movedShards) / shards.length / stats.joinMs;
  [stats.getsAfter] = await measureRate(seconds, getsInFlight, get);
  stats.peakBytes = Math.max(peakBeforeKill, ...perNode(peakResidentBytes));
  return stats;
}
