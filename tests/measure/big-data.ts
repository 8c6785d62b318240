/**
 * Goal: measure a cluster with far more keys than its nodes keep in memory. Method: in sequence, loading, random gets
 * and scans, a node that is killed and restarted, and a node that joins. Every value that is read is verified.
 */

import { formatBytes, formatCount } from '../../src/base/text/index.js';
import type { RingraftClient } from '../../src/client/direct/index.js';
import { numberedKey } from '../../src/tools/load-generator/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { DataSet } from './data-set.js';
import { inSeconds, summaryOf } from './figures.js';
import { tagsOf } from './keys.js';
import { untilPlaced } from './placement.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';
import { restartOne } from './restart-timing.js';

const specs = {
  keys: { default: 20_000_000, least: 1000, describe: 'number of keys to load' },
  value: { default: 256, least: 24, describe: 'size of each value, which is incompressible' },
  shards: { default: 16, least: 1, describe: 'number of shards' },
  seconds: { default: 15, least: 1, describe: 'duration of the gets, and of the scans' },
};
type Options = { readonly [Name in keyof typeof specs]: number };

const fillerBytes = 16 * 1024 * 1024;
const loadSteps = 10;
const scannedKeys = 50;
const maxJoinMs = 3_600_000;
const joiner = 'n4';

/** Operations per second, and their p99 latency. */
async function rateOf(seconds: number, inFlight: number, operation: () => Promise<void>): Promise<string> {
  const tookMs: number[] = [];
  const endMs = performance.now() + 1000 * seconds;
  const work = async (): Promise<void> => {
    for (let beganMs = performance.now(); beganMs < endMs; beganMs = performance.now()) {
      await operation();
      tookMs.push(performance.now() - beganMs);
    }
  };
  await Promise.all(Array.from({ length: inFlight }, work));
  return `${formatCount(tookMs.length / seconds)}/s, p99 ${summaryOf(tookMs).p99.toFixed(0)} ms`;
}

async function scan(client: RingraftClient, from: number, onWrong: (what: string) => void): Promise<void> {
  const options = { gte: Buffer.from(numberedKey('data', from)), limit: scannedKeys, timeoutMs: operationTimeoutMs };
  let next = from;
  for await (const { key } of client.scan(bucket, options)) if (`${key}` === numberedKey('data', next)) next++;
  if (next !== from + scannedKeys) onWrong(`a scan from key ${from} lacks key ${next}`);
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, measured, violations, say } = stage;
  const { keys, seconds } = options;
  measured.maxWaitMs = maxJoinMs;
  const client = await measured.startAll(operationTimeoutMs);
  const { map } = await measured.untilSettled(client);
  const data = new DataSet(keys, options.value, fillerBytes);
  const rows: [step: string, figure: string, resident: string][] = [];
  const note = async (step: string, figure: string): Promise<void> => {
    const { statuses } = await measured.survey(client);
    const resident = formatBytes(statuses.reduce((max, { memory }) => Math.max(max, memory.residentBytes), 0));
    rows.push([step, figure, resident]);
    say(`${step}: ${figure}; ${resident}`);
  };

  for (let step = 0; step < loadSteps; step++) {
    const [from, to] = [step, step + 1].map((each) => Math.floor((keys * each) / loadSteps)) as [number, number];
    const beganMs = performance.now();
    await data.write(client, from, to, () => {});
    await note(
      `loading up to ${formatCount(to)}`,
      `${formatCount((1000 * (to - from)) / (performance.now() - beganMs))} keys/s`,
    );
  }
  const anyKey = (): number => Math.floor(Math.random() * (keys - scannedKeys));
  const gets = () => rateOf(seconds, 256, () => data.getOne(client, violations, anyKey(), operationTimeoutMs));
  await note('gets, 256 in flight', await gets());
  const scans = await rateOf(seconds, 16, () => scan(client, anyKey(), (what) => violations.add(what)));
  await note(`scans of ${scannedKeys} keys, 16 in flight`, scans);

  const meanwhile = (): Promise<void> => data.write(client, 0, 1000, () => {});
  const restart = await restartOne(stage, client, 'SIGKILL', 'n2', await tagsOf(map), meanwhile);
  await note(
    'a start after SIGKILL',
    `serves after ${inSeconds(restart.servingMs)}, level after ${inSeconds(restart.caughtUpMs)}`,
  );

  const { startedMs } = measured.join(joiner, 'z4');
  await untilPlaced(
    measured,
    client,
    ({ nodes }) => nodes.some(({ id, replicas }) => id === joiner && replicas > 0),
    say,
  );
  await note('a fourth node joins', `has its share after ${inSeconds(performance.now() - startedMs)}`);
  await measured.untilAtHome(client);
  await note('gets after that', await gets());
  const title = `${formatCount(keys)} keys with values of ${options.value} bytes`;
  return { sections: [{ title, columns: ['', 'FIGURE', 'MOST RESIDENT'], rows }], facts: { rows } };
}

const program: Program<typeof specs> = {
  name: 'big-data',
  summary: "far more keys than fit in a node's memory: loading, gets, scans, a restart, a node joining",
  specs,
  clusterOf: ({ shards }) => ({ shards, environment: allocatorSettings }),
  measure,
};
main(program);
