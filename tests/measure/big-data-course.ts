/** The steps that `big-data` takes one cluster through. Every value that is read is verified. */
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { numberedKey } from '../../src/tools/load-generator/index.js';
import { DataSet } from './data-set.js';
import { inSeconds, summaryOf } from './figures.js';
import { tagsOf } from './keys.js';
import { untilPlaced } from './placement.js';
import { diskBytesWritten, peakResidentBytes, processorSeconds } from './processor-time.js';
import { bucket, operationTimeoutMs, type Stage } from './program.js';
import { restartOne } from './restart-timing.js';

export type CourseOptions = { readonly keys: number; readonly value: number; readonly seconds: number };

const perSecond = (rate: number): string => `${formatCount(rate)}/s`;
const micros = (time: number): string => `${time.toFixed(0)} µs`;
const millis = (time: number): string => `${time.toFixed(0)} ms`;

export const scannedKeys = 50;
export const getsInFlight = 256;
export const scansInFlight = 16;

/** The title and the format of each figure, in the order of the table. */
export const figureRows = {
  keys: ['keys loaded', formatCount],
  firstTenth: ['loading the first tenth', perSecond],
  lastTenth: ['loading the last tenth', perSecond],
  lastOfFirst: ['  the last as a share of the first', (share: number) => `${(100 * share).toFixed(0)} %`],
  loadMicros: ['  processor time of all nodes per key', micros],
  amplification: ['  bytes written to disk per byte stored', (times: number) => times.toFixed(1)],
  gets: [`gets, ${getsInFlight} in flight`, perSecond],
  getsP99: ['  p99', millis],
  scans: [`scans of ${scannedKeys} keys, ${scansInFlight} in flight`, perSecond],
  scansP99: ['  p99', millis],
  servingMs: ['a start after SIGKILL, until it serves', inSeconds],
  joinMs: ['a fourth node joins', inSeconds],
  joinRate: ['  keys and values moved', (rate: number) => `${formatBytes(rate)}/s`],
  getsAfter: ['gets after that', perSecond],
  peakBytes: ['peak resident memory of a node', formatBytes],
} as const;

export type Figures = { -readonly [Name in keyof typeof figureRows]?: number };

const fillerBytes = 16 * 1024 * 1024;
const loadSteps = 10;
const maxJoinMs = 3_600_000;
const joiner = 'n4';

/** Operations per second, and their p99 latency. */
export async function rateOf(
  seconds: number,
  inFlight: number,
  operation: () => Promise<void>,
): Promise<readonly [perSecond: number, p99Ms: number]> {
  const tookMs: number[] = [];
  const startedMs = performance.now();
  const work = async (): Promise<void> => {
    for (let beganMs = performance.now(); beganMs < startedMs + 1000 * seconds; beganMs = performance.now()) {
      await operation();
      tookMs.push(performance.now() - beganMs);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return [(1000 * tookMs.length) / (performance.now() - startedMs), summaryOf(tookMs).p99];
}

/** Loads `keys` keys in ten steps, and records the figures after each, since `write` may fail. */
export async function loadInTenths(
  keys: number,
  write: (from: number, to: number) => Promise<void>,
  figures: Figures,
  say: (text: string) => void,
): Promise<void> {
  for (let step = 0; step < loadSteps; step++) {
    const [from, to] = [step, step + 1].map((each) => Math.floor((keys * each) / loadSteps)) as [number, number];
    const beganMs = performance.now();
    await write(from, to);
    figures.keys = to;
    figures.lastTenth = (1000 * (to - from)) / (performance.now() - beganMs);
    figures.firstTenth ??= figures.lastTenth;
    figures.lastOfFirst = figures.lastTenth / figures.firstTenth;
    say(`loading up to ${formatCount(to)}: ${perSecond(figures.lastTenth)}`);
  }
}

export const anyKeyOf = (keys: number): number => Math.floor(Math.random() * (keys - scannedKeys));

async function scan(client: RingraftClient, from: number, onWrong: (what: string) => void): Promise<void> {
  const options = { gte: Buffer.from(numberedKey('data', from)), limit: scannedKeys, timeoutMs: operationTimeoutMs };
  let next = from;
  for await (const { key } of client.scan(bucket, options)) if (`${key}` === numberedKey('data', next)) next++;
  if (next !== from + scannedKeys) onWrong(`a scan from key ${from} lacks key ${next}`);
}

export async function runCourse(stage: Stage<CourseOptions>): Promise<Figures> {
  const { options, measured, violations, say } = stage;
  const { keys, seconds } = options;
  measured.maxWaitMs = maxJoinMs;
  const client = await measured.startAll(operationTimeoutMs);
  const { map } = await measured.untilSettled(client);
  const data = new DataSet(keys, options.value, fillerBytes);
  const storedBytes = keys * (numberedKey('data', 0).length + options.value);
  const ofNodes = (figure: (pid: number) => number): number[] =>
    measured.nodeIds.map((id) => figure(measured.pidOf(id)));
  const sum = (figure: (pid: number) => number): number => ofNodes(figure).reduce((all, one) => all + one, 0);
  const figures: Figures = {};

  await loadInTenths(keys, (from, to) => data.write(client, from, to, () => {}), figures, say);
  figures.loadMicros = (1e6 * sum(processorSeconds)) / keys;
  const get = () => data.getOne(client, violations, anyKeyOf(keys), operationTimeoutMs);
  [figures.gets, figures.getsP99] = await rateOf(seconds, getsInFlight, get);
  [figures.scans, figures.scansP99] = await rateOf(seconds, scansInFlight, () =>
    scan(client, anyKeyOf(keys), (what) => violations.add(what)),
  );
  // Taken after the reads, so that it includes the compactions that the load left behind.
  figures.amplification = sum(diskBytesWritten) / (map.replication * storedBytes);
  const peakBeforeKill = Math.max(...ofNodes(peakResidentBytes));
  say(`${perSecond(figures.gets)} gets, ${perSecond(figures.scans)} scans`);

  const meanwhile = (): Promise<void> => data.write(client, 0, 1000, () => {});
  figures.servingMs = (await restartOne(stage, client, 'SIGKILL', 'n2', await tagsOf(map), meanwhile)).servingMs;

  const { startedMs } = measured.join(joiner, 'z4');
  const hasJoined = (node: { id: string; replicas: number }): boolean => node.id === joiner && node.replicas > 0;
  await untilPlaced(measured, client, ({ nodes }) => nodes.some(hasJoined), say);
  figures.joinMs = performance.now() - startedMs;
  const { shards } = (await measured.untilAtHome(client)).map;
  const moved = shards.filter(({ replicas }) => replicas.some(({ nodeId }) => nodeId === joiner)).length;
  figures.joinRate = (1000 * storedBytes * moved) / shards.length / figures.joinMs;
  [figures.getsAfter] = await rateOf(seconds, getsInFlight, get);
  figures.peakBytes = Math.max(peakBeforeKill, ...ofNodes(peakResidentBytes));
  return figures;
}
