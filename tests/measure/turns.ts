/** Clusters that run side by side and receive puts in turns. Each turn is compared with that of the first cluster. */

import { formatCount } from '../../src/base/text/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { numberedKey } from '../../src/tools/load-generator/index.js';
import { TestCluster } from '../support/cluster.js';
import { rounded, summaryOf } from './figures.js';
import { MeasuredCluster } from './measured-cluster.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime, processorSeconds } from './processor-time.js';
import { bucket, type Measurement, type Stage } from './program.js';

export const turnSpecs = (concurrency: number) => ({
  keys: { default: 100_000, least: 1, describe: 'keys that are overwritten repeatedly' },
  'value-bytes': { default: 256, least: 1, describe: 'size of each value' },
  concurrency: { default: concurrency, least: 1, describe: 'puts in flight' },
  seconds: { default: 4, least: 1, describe: 'duration of one measurement' },
  rounds: { default: 7, least: 1, describe: 'measurements of each cluster after the warm-up' },
});
type Options = OptionValues<ReturnType<typeof turnSpecs>>;

export type Contender = { readonly client: RingraftClient; readonly nodePids: readonly number[] };
type Entrant = {
  readonly name: string;
  /** The first entrant gets the cluster of the stage instead. */
  readonly cluster: Parameters<typeof TestCluster.create>[0];
  readonly start: (measured: MeasuredCluster) => Promise<Contender>;
};
type Turn = { readonly putsPerSecond: number; readonly nodesMicros: number; readonly natsMicros: number };
export type Medians = Turn & { readonly ratio: number };

/** Warm-up rounds, until V8 has compiled the hot code in every process. */
const warmingRounds = 3;

async function turnOf({ client, nodePids }: Contender, natsPid: number, options: Options): Promise<Turn> {
  const secondsOf = (pids: readonly number[]): number => pids.reduce((sum, pid) => sum + processorSeconds(pid), 0);
  const value = Buffer.from(Array.from({ length: options['value-bytes'] }, () => 256 * Math.random()));
  const [nodesBefore, natsBefore, beganMs] = [secondsOf(nodePids), secondsOf([natsPid]), performance.now()];
  let puts = 0;
  const work = async (): Promise<void> => {
    for (; performance.now() - beganMs < 1000 * options.seconds; puts++)
      await client.put(bucket, numberedKey('data', Math.floor(Math.random() * options.keys)), value);
  };
  await Promise.all(Array.from({ length: options.concurrency }, work));
  return {
    putsPerSecond: (1000 * puts) / (performance.now() - beganMs),
    nodesMicros: (1e6 * (secondsOf(nodePids) - nodesBefore)) / puts,
    natsMicros: (1e6 * (secondsOf([natsPid]) - natsBefore)) / puts,
  };
}

function mediansOf(turns: readonly Turn[], base: readonly Turn[]): Medians {
  const median = (figure: (turn: Turn, at: number) => number): number => summaryOf(turns.map(figure)).p50;
  const ratio = median(({ putsPerSecond }, at) => putsPerSecond / (base[at]?.putsPerSecond ?? Number.NaN));
  return {
    putsPerSecond: Math.round(median(({ putsPerSecond }) => putsPerSecond)),
    ratio: rounded(ratio, 2),
    nodesMicros: rounded(median(({ nodesMicros }) => nodesMicros)),
    natsMicros: rounded(median(({ natsMicros }) => natsMicros)),
  };
}

export async function putsInTurns(stage: Stage<Options>, entrants: readonly Entrant[]): Promise<Medians[]> {
  const { options, violations, say } = stage;
  checkProcessorTime();
  const others: MeasuredCluster[] = [];
  const endOthers = async (): Promise<void> => {
    const ending = others.splice(0);
    for (const other of ending) other.abandon();
    await Promise.all(ending.map(({ cluster }) => cluster.stop()));
  };
  stage.measured.givenUp.addEventListener('abort', () => void endOthers());
  try {
    const running: { name: string; contender: Contender; natsPid: number; turns: Turn[] }[] = [];
    for (const [at, { name, cluster, start }] of entrants.entries()) {
      if (at > 0) others.push(new MeasuredCluster(await TestCluster.create(cluster), violations));
      const measured = others.at(-1) ?? stage.measured;
      running.push({ name, contender: await start(measured), natsPid: measured.cluster.nats.pid, turns: [] });
    }
    for (let round = -warmingRounds; round < options.rounds; round++) {
      for (const { name, contender, natsPid, turns } of round % 2 === 0 ? running : [...running].reverse()) {
        const turn = await turnOf(contender, natsPid, options);
        if (round >= 0) turns.push(turn);
        say(`${name}: ${formatCount(turn.putsPerSecond)} puts/s`);
      }
    }
    return running.map(({ turns }) => mediansOf(turns, running[0]?.turns ?? []));
  } finally {
    await endOthers();
  }
}

export const mediansSection = (
  column: string,
  counts: readonly number[],
  medians: readonly Medians[],
): Measurement['sections'][number] => ({
  title: 'Measured: medians of the turns',
  columns: [column, 'PUTS/s', 'RATIO', 'NODES µs A PUT', 'NATS µs A PUT'],
  rows: medians.map((one, at) => [
    counts[at] ?? 0,
    formatCount(one.putsPerSecond),
    one.ratio,
    one.nodesMicros,
    one.natsMicros,
  ]),
});
