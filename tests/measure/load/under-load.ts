/** Shared code of the programs that disturb a filled cluster under a steady load. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatCount } from '../../../src/base/text/quantities.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import type { ClusterSurvey } from '../cluster/measured-cluster.js';
import { type MeasurementContext, operationTimeoutMs, withProgress } from '../runner/program.js';
import { VersionedDataSet } from './data-set.js';
import { measurePeakRate, SteadyLoad } from './steady-load.js';

export const loadSpecs = {
  keys: { default: 100_000, min: 1, description: 'number of keys to load' },
  'value-bytes': { default: 256, min: 24, description: 'size of each value' },
  rate: { default: 0, min: 0, description: 'operations per second; 0: half of the peak rate' },
  seconds: { default: 10, min: 1, description: 'duration of the load before and after' },
};
type LoadOptions = { readonly [Name in keyof typeof loadSpecs]: number };

export type LoadedCluster = {
  readonly client: RingraftClient;
  readonly data: VersionedDataSet;
  readonly load: SteadyLoad;
  /** The survey taken before the load began. */
  readonly before: ClusterSurvey;
  /** Ends the load and reads every key back. */
  verify(): Promise<void>;
};

/** Starts the cluster, fills it, and lets the load run for a while: phase `before`. */
export async function startUnderLoad(
  { options, measuredCluster, violations, log }: MeasurementContext<LoadOptions>,
  prepare: (client: RingraftClient) => Promise<void> = async () => {},
  /**
   * `peakFraction` is the share of the machine's maximum rate, used if no rate was given. `calmMs` is a pause in which
   * RocksDB compacts the loaded data.
   */
  { partOfMax: peakFraction = 1 / 2, calmMs: compactionPauseMs = 0 } = {},
): Promise<LoadedCluster> {
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  await prepare(client);
  const data = new VersionedDataSet(options.keys, options['value-bytes']);
  await withProgress('loading', options.keys, (onDone) => data.write(client, 0, options.keys, onDone));
  const before = await measuredCluster.waitUntilSettled(client);
  await sleep(compactionPauseMs);
  const peakRate = options.rate > 0 ? undefined : await measurePeakRate(client, data, violations);
  const rate = peakRate === undefined ? options.rate : Math.round(peakRate * peakFraction);
  log(
    `${formatCount(rate)} operations a second${peakRate === undefined ? '' : `, ${peakFraction * 100} % of ${formatCount(peakRate)}`}`,
  );
  const load = new SteadyLoad(client, data, rate, violations, measuredCluster.abortSignal);
  load.begin('before');
  await sleep(options.seconds * 1000);
  log(`before: ${load.takeRecentSummary()}`);
  const verify = async (): Promise<void> => {
    await load.stop();
    await withProgress('checking', options.keys, (onDone) => data.verify(client, violations, onDone));
  };
  return { client, data, load, before, verify };
}

/** Runs the phase `after` to its end: the load continues for a while once everything is done. */
export async function finishLoad(
  { options, log }: MeasurementContext<LoadOptions>,
  { load, verify }: LoadedCluster,
): Promise<void> {
  load.begin('after');
  await sleep(options.seconds * 1000);
  log(`after: ${load.takeRecentSummary()}`);
  await verify();
}
