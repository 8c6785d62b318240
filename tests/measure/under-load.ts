/** Shared code of the programs that disturb a filled cluster under a steady load. */
import { setTimeout as sleep } from 'node:timers/promises';
import { formatCount } from '../../src/base/text/quantities.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { DataSet } from './data-set.js';
import type { Survey } from './measured-cluster.js';
import { operationTimeoutMs, type Stage } from './program.js';
import { withProgress } from './progress.js';
import { maxPerSecond, SteadyLoad } from './steady-load.js';

export const loadSpecs = {
  keys: { default: 100_000, least: 1, describe: 'number of keys to load' },
  'value-bytes': { default: 256, least: 24, describe: 'size of each value' },
  rate: { default: 0, least: 0, describe: 'operations per second; 0: half of the peak rate' },
  seconds: { default: 10, least: 1, describe: 'duration of the load before and after' },
};
type LoadOptions = { readonly [Name in keyof typeof loadSpecs]: number };

export type UnderLoad = {
  readonly client: RingraftClient;
  readonly data: DataSet;
  readonly load: SteadyLoad;
  /** The survey taken before the load began. */
  readonly before: Survey;
  /** Ends the load and reads every key back. */
  verify(): Promise<void>;
};

/** Starts the cluster, fills it, and lets the load run for a while: phase `before`. */
export async function underLoad(
  { options, measured, violations, say }: Stage<LoadOptions>,
  prepare: (client: RingraftClient) => Promise<void> = async () => {},
  /**
   * `partOfMax` is the share of the machine's maximum rate, used if no rate was given. `calmMs` is a pause in which
   * RocksDB compacts the loaded data.
   */
  { partOfMax = 1 / 2, calmMs = 0 } = {},
): Promise<UnderLoad> {
  const client = await measured.startAll(operationTimeoutMs);
  await measured.untilSettled(client);
  await prepare(client);
  const data = new DataSet(options.keys, options['value-bytes']);
  await withProgress('loading', options.keys, (onDone) => data.write(client, 0, options.keys, onDone));
  const before = await measured.untilSettled(client);
  await sleep(calmMs);
  const max = options.rate > 0 ? undefined : await maxPerSecond(client, data, violations);
  const rate = max === undefined ? options.rate : Math.round(max * partOfMax);
  say(
    `${formatCount(rate)} operations a second${max === undefined ? '' : `, ${partOfMax * 100} % of ${formatCount(max)}`}`,
  );
  const load = new SteadyLoad(client, data, rate, violations, measured.givenUp);
  load.begin('before');
  await sleep(options.seconds * 1000);
  say(`before: ${load.takeLatest()}`);
  const verify = async (): Promise<void> => {
    await load.stop();
    await withProgress('checking', options.keys, (onDone) => data.verify(client, violations, onDone));
  };
  return { client, data, load, before, verify };
}

/** Runs the phase `after` to its end: the load continues for a while once everything is done. */
export async function afterwards({ options, say }: Stage<LoadOptions>, { load, verify }: UnderLoad): Promise<void> {
  load.begin('after');
  await sleep(options.seconds * 1000);
  say(`after: ${load.takeLatest()}`);
  await verify();
}
