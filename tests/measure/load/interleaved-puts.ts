/** Clusters that run side by side and receive puts in turns. Each turn is compared with that of the first cluster. */

import { formatCount } from '../../../src/base/text/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { numberedKey } from '../../../src/tools/load-generator/index.js';
import { TestCluster } from '../../support/cluster.js';
import { cpuSeconds } from '../../support/real-cluster/process-stats.js';
import { MeasuredCluster } from '../cluster/measured-cluster.js';
import type { OptionValues } from '../runner/options.js';
import { requireCpuTime } from '../runner/options.js';
import { bucket, type MeasurementContext, type MeasurementResult } from '../runner/program.js';
import { roundTo, summaryOf } from '../runner/statistics.js';

export const interleavedSpecs = (concurrency: number) => ({
  keys: { default: 100_000, min: 1, description: 'keys that are overwritten repeatedly' },
  'value-bytes': { default: 256, min: 1, description: 'size of each value' },
  concurrency: { default: concurrency, min: 1, description: 'puts in flight' },
  seconds: { default: 4, min: 1, description: 'duration of one measurement' },
  rounds: { default: 7, min: 1, description: 'measurements of each cluster after the warm-up' },
});
type Options = OptionValues<ReturnType<typeof interleavedSpecs>>;

export type InterleavedCluster = { readonly client: RingraftClient; readonly nodePids: readonly number[] };
type InterleavedClusterSpec = {
  readonly name: string;
  /** The first entrant gets the cluster of the stage instead. */
  readonly cluster: Parameters<typeof TestCluster.create>[0];
  readonly start: (measuredCluster: MeasuredCluster) => Promise<InterleavedCluster>;
};
type TurnResult = { readonly putsPerSecond: number; readonly nodesMicros: number; readonly natsMicros: number };
export type TurnMedians = TurnResult & { readonly ratio: number };

/** Warm-up rounds, until V8 has compiled the hot code in every process. */
const warmupRounds = 3;

async function measureTurn(
  { client, nodePids }: InterleavedCluster,
  natsPid: number,
  options: Options,
): Promise<TurnResult> {
  const cpuSecondsOf = (pids: readonly number[]): number => pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
  const value = Buffer.from(Array.from({ length: options['value-bytes'] }, () => 256 * Math.random()));
  const [nodesBefore, natsBefore, startedMs] = [cpuSecondsOf(nodePids), cpuSecondsOf([natsPid]), performance.now()];
  let puts = 0;
  const runWorker = async (): Promise<void> => {
    for (; performance.now() - startedMs < 1000 * options.seconds; puts++)
      await client.put(bucket, numberedKey('data', Math.floor(Math.random() * options.keys)), value);
  };
  await Promise.all(Array.from({ length: options.concurrency }, runWorker));
  return {
    putsPerSecond: (1000 * puts) / (performance.now() - startedMs),
    nodesMicros: (1e6 * (cpuSecondsOf(nodePids) - nodesBefore)) / puts,
    natsMicros: (1e6 * (cpuSecondsOf([natsPid]) - natsBefore)) / puts,
  };
}

function mediansOf(turns: readonly TurnResult[], baselineTurns: readonly TurnResult[]): TurnMedians {
  const median = (metricOf: (turn: TurnResult, index: number) => number): number => summaryOf(turns.map(metricOf)).p50;
  const ratio = median(
    ({ putsPerSecond }, index) => putsPerSecond / (baselineTurns[index]?.putsPerSecond ?? Number.NaN),
  );
  return {
    putsPerSecond: Math.round(median(({ putsPerSecond }) => putsPerSecond)),
    ratio: roundTo(ratio, 2),
    nodesMicros: roundTo(median(({ nodesMicros }) => nodesMicros)),
    natsMicros: roundTo(median(({ natsMicros }) => natsMicros)),
  };
}

export async function measureInterleavedPuts(
  context: MeasurementContext<Options>,
  clusterSpecs: readonly InterleavedClusterSpec[],
): Promise<TurnMedians[]> {
  const { options, violations, log } = context;
  requireCpuTime();
  const extraClusters: MeasuredCluster[] = [];
  const stopExtraClusters = async (): Promise<void> => {
    const stopping = extraClusters.splice(0);
    for (const extraCluster of stopping) extraCluster.abandon();
    await Promise.all(stopping.map(({ cluster }) => cluster.stop()));
  };
  context.measuredCluster.abortSignal.addEventListener('abort', () => void stopExtraClusters());
  try {
    const runningClusters: {
      name: string;
      servingCluster: InterleavedCluster;
      natsPid: number;
      turns: TurnResult[];
    }[] = [];
    for (const [index, { name, cluster, start }] of clusterSpecs.entries()) {
      if (index > 0) extraClusters.push(new MeasuredCluster(await TestCluster.create(cluster), violations));
      const measuredCluster = extraClusters.at(-1) ?? context.measuredCluster;
      runningClusters.push({
        name,
        servingCluster: await start(measuredCluster),
        natsPid: measuredCluster.cluster.nats.pid,
        turns: [],
      });
    }
    for (let round = -warmupRounds; round < options.rounds; round++) {
      for (const { name, servingCluster, natsPid, turns } of round % 2 === 0
        ? runningClusters
        : [...runningClusters].reverse()) {
        const turn = await measureTurn(servingCluster, natsPid, options);
        if (round >= 0) turns.push(turn);
        log(`${name}: ${formatCount(turn.putsPerSecond)} puts/s`);
      }
    }
    return runningClusters.map(({ turns }) => mediansOf(turns, runningClusters[0]?.turns ?? []));
  } finally {
    await stopExtraClusters();
  }
}

export const mediansSection = (
  column: string,
  counts: readonly number[],
  medians: readonly TurnMedians[],
): MeasurementResult['sections'][number] => ({
  title: 'Measured: medians of the turns',
  columns: [column, 'PUTS/s', 'RATIO', 'NODES µs A PUT', 'NATS µs A PUT'],
  rows: medians.map((median, index) => [
    counts[index] ?? 0,
    formatCount(median.putsPerSecond),
    median.ratio,
    median.nodesMicros,
    median.natsMicros,
  ]),
});
