/** The steps that `big-data` takes one cluster through. Every value that is read is verified. */
import { join } from 'node:path';
import { formatBytes, formatCount } from '../../../../src/base/text/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { numberedKey } from '../../../../src/tools/load-generator/index.js';
import type { TestClusterOptions } from '../../../support/cluster.js';
import { cpuSeconds, diskBytesWritten, peakResidentBytes } from '../../../support/real-cluster/process-stats.js';
import type { Build } from '../../../upgrade/releases.js';
import { formatSeconds, sumOf } from '../../benchmarks/shared/statistics.js';
import { measureCommand, startSettled, waitUntilIdle } from '../cluster/commands.js';
import { DiskUseMeter } from '../cluster/disk-use.js';
import type { MeasuredCluster } from '../cluster/measured-cluster.js';
import { restartOne } from '../cluster/restart-timing.js';
import { runClosedLoop } from '../load/closed-loop.js';
import type { VersionedDataSet } from '../load/data-set.js';
import { shardTagsOf } from '../load/keys.js';
import { bucket, type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import { type BackgroundCost, type BackgroundOptions, measureBackgroundWork } from './background-work.js';

export type BigDataOptions = BackgroundOptions & { readonly keys: number; readonly restore: number };

const formatRate = (rate: number): string => `${formatCount(rate)}/s`;
const formatMicros = (time: number): string => `${time.toFixed(0)} µs`;
const formatMillis = (time: number): string => `${time.toFixed(0)} ms`;
const formatRatio = (times: number): string => times.toFixed(2);

export const scannedKeys = 50;
export const getsInFlight = 256;
export const scansInFlight = 16;

/** The title and the format of each figure, in the order of the table. */
export const statRows = {
  keys: ['keys loaded', formatCount],
  loadRate: ['loading', formatRate],
  firstTenth: ['  the first tenth', formatRate],
  lastTenth: ['  the last tenth', formatRate],
  loadMicros: ['  processor time of all nodes per key', formatMicros],
  amplification: ['  bytes written to disk per byte stored', formatRatio],
  diskBytes: ['disk space of a node, settled', formatBytes],
  peakDiskRatio: ['  its peak, as a multiple', formatRatio],
  getsAfterLoad: [`gets right after loading, ${getsInFlight} in flight`, formatRate],
  getsAfterLoadP99: ['  p99', formatMillis],
  scansAfterLoad: [`scans of ${scannedKeys} keys after those, ${scansInFlight} in flight`, formatRate],
  gets: ['gets, settled', formatRate],
  getsP99: ['  p99', formatMillis],
  scans: ['scans, settled', formatRate],
  scansP99: ['  p99', formatMillis],
  servingMs: ['a start after SIGKILL, until it serves', formatSeconds],
  restoreRate: ['restoring a backup', formatRate],
  peakBytes: ['peak resident memory of a node', formatBytes],
} as const;

export type BigDataStats = { -readonly [Name in keyof typeof statRows]?: number };

const loadSteps = 10;
const maxWaitMs = 4 * 3_600_000;

/** Operations per second, and their p99 latency. */
export const measureRate = (seconds: number, inFlight: number, operation: () => Promise<void>) =>
  runClosedLoop(seconds, inFlight, () => operation().then(() => 1));

/** Divides the key numbers into ten ranges. */
export const tenthsOf = (keys: number): readonly (readonly [from: number, to: number])[] =>
  Array.from({ length: loadSteps }, (_, step) => [
    Math.floor((keys * step) / loadSteps),
    Math.floor((keys * (step + 1)) / loadSteps),
  ]);

/** Loads `keys` keys in ten steps, and records the figures after each, since `write` may fail. */
export async function loadInTenths(
  keys: number,
  write: (from: number, to: number) => Promise<unknown>,
  stats: BigDataStats,
  log: (text: string) => void,
): Promise<void> {
  const startedMs = performance.now();
  for (const [from, to] of tenthsOf(keys)) {
    const operationStartMs = performance.now();
    await write(from, to);
    stats.keys = to;
    stats.lastTenth = (1000 * (to - from)) / (performance.now() - operationStartMs);
    stats.firstTenth ??= stats.lastTenth;
    stats.loadRate = (1000 * to) / (performance.now() - startedMs);
    log(`loading up to ${formatCount(to)}: ${formatRate(stats.lastTenth)}`);
  }
}

export const randomKeyNumber = (keys: number): number => Math.floor(Math.random() * (keys - scannedKeys));

async function scan(client: DirectClient, from: number, onViolation: (description: string) => void): Promise<void> {
  const options = { gte: Buffer.from(numberedKey('data', from)), limit: scannedKeys, timeoutMs: operationTimeoutMs };
  let nextNumber = from;
  for await (const { key } of client.scan(bucket, options))
    if (`${key}` === numberedKey('data', nextNumber)) nextNumber++;
  if (nextNumber !== from + scannedKeys) onViolation(`a scan from key ${from} lacks key ${nextNumber}`);
}

export type BigDataScenario = {
  readonly build: Build;
  readonly cluster: TestClusterOptions;
  readonly data: VersionedDataSet;
  /** The NDJSON file that begins with this key. There is one for each of `tenthsOf`. */
  readonly fileFrom: (keyNumber: number) => string;
};

type BigDataRun = BigDataScenario & {
  readonly context: MeasurementContext<BigDataOptions>;
  readonly client: DirectClient;
  readonly stats: BigDataStats;
};

const perNode = (measuredCluster: MeasuredCluster, metricOf: (pid: number) => number): number[] =>
  measuredCluster.nodeIds.map((id) => metricOf(measuredCluster.pidOf(id)));

const storedBytesOf = ({ keys, value }: BigDataOptions): number => keys * (numberedKey('data', 0).length + value);

/** Imports the keys, and reads them both at once and after the compactions have ended. */
async function importAndRead({ context, build, client, data, fileFrom, stats }: BigDataRun): Promise<void> {
  const { options, measuredCluster, violations, log } = context;
  const { keys, seconds } = options;
  const get = () => data.getOne(client, violations, randomKeyNumber(keys), operationTimeoutMs);
  const scanOnce = () => scan(client, randomKeyNumber(keys), (description) => violations.add(description));
  const diskUse = new DiskUseMeter(measuredCluster);
  const importFrom = (from: number) => measureCommand(measuredCluster, build, ['import', fileFrom(from)]);
  await loadInTenths(keys, importFrom, stats, log);
  data.recordImported();
  stats.loadMicros = (1e6 * sumOf(perNode(measuredCluster, cpuSeconds))) / keys;
  [stats.getsAfterLoad, stats.getsAfterLoadP99] = await measureRate(seconds, getsInFlight, get);
  [stats.scansAfterLoad] = await measureRate(seconds, scansInFlight, scanOnce);
  await waitUntilIdle(measuredCluster);
  [stats.gets, stats.getsP99] = await measureRate(seconds, getsInFlight, get);
  [stats.scans, stats.scansP99] = await measureRate(seconds, scansInFlight, scanOnce);
  const { peakBytes, currentBytes } = diskUse.stop();
  stats.diskBytes = currentBytes;
  stats.peakDiskRatio = peakBytes / currentBytes;
  stats.amplification =
    sumOf(perNode(measuredCluster, diskBytesWritten)) / (measuredCluster.nodeIds.length * storedBytesOf(options));
  log(`${formatRate(stats.gets)} gets, ${formatRate(stats.scans)} scans`);
}

async function restore({ context, build, cluster, data, stats }: BigDataRun, backupPath: string): Promise<void> {
  const { options, violations } = context;
  const measuredCluster = await context.nextCluster(cluster);
  const client = await startSettled(measuredCluster, build);
  const { ms } = await measureCommand(measuredCluster, build, ['backup', 'restore', backupPath]);
  stats.restoreRate = (1000 * options.keys) / ms;
  // The backup was taken before any key was overwritten.
  data.recordImported();
  await measureRate(1, getsInFlight, () =>
    data.getOne(client, violations, randomKeyNumber(options.keys), operationTimeoutMs),
  );
}

export type BigDataResult = { readonly stats: BigDataStats; readonly background: readonly BackgroundCost[] };

/** `directory` is an empty one for backups. */
export async function runBigDataScenario(
  context: MeasurementContext<BigDataOptions>,
  scenario: BigDataScenario,
  directory: string,
): Promise<BigDataResult> {
  const { options, measuredCluster } = context;
  const { build, data, fileFrom } = scenario;
  measuredCluster.maxWaitMs = maxWaitMs;
  const client = await startSettled(measuredCluster, build);
  const { map } = await client.map();
  const stats: BigDataStats = {};
  const run = { ...scenario, context, client, stats };
  await importAndRead(run);

  const backupPath = join(directory, 'for restore');
  await measureCommand(measuredCluster, build, ['backup', 'create', backupPath]);
  const peakBeforeKill = Math.max(...perNode(measuredCluster, peakResidentBytes));
  const writeWhileDown = (): Promise<void> => data.write(client, 0, 1000, () => {});
  stats.servingMs = (
    await restartOne(context, client, 'SIGKILL', 'n2', await shardTagsOf(map), writeWhileDown)
  ).servingMs;

  const background = await measureBackgroundWork({ context, build, client, data, directory, bucketFile: fileFrom(0) });
  stats.peakBytes = Math.max(peakBeforeKill, ...perNode(measuredCluster, peakResidentBytes));
  if (options.restore > 0) await restore(run, backupPath);
  return { stats, background };
}
