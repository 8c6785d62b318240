/**
 * Goal: every kind of simulation passes a few seeds, and the same seed is the same run. Method: `samples.ts`, all in one process.
 * `tests/long/simulation` has larger samples, and `npm run sim` runs any number.
 */
import test from '#ava';
import { isFullRun } from '../support/sampled.js';
import type { SeedResult } from './mode.js';
import {
  lockSample,
  missingKindCount,
  quotaSample,
  type SeedCoverage,
  simulationSample,
  sum,
  valueSample,
} from './samples.js';
import { mistakeFeatures, type StoreFeature } from './store/features.js';
import { mistakeKinds } from './world/faults/faults.js';

const some =
  (of: (result: SeedResult) => number) =>
  (results: readonly SeedResult[]): boolean =>
    sum(results, of) > 0;

const onlyFlags = (on: readonly StoreFeature[]): readonly string[] => ['--store', '--on', on.join(), '--off', 'others'];

/** In a full run the seed adds further features, which makes it several times longer. Mistakes and shared servers have their own samples. */
function storeFlags(on: readonly StoreFeature[], off: readonly StoreFeature[]): readonly string[] {
  return isFullRun
    ? ['--store', '--on', on.join(), '--off', [...off, ...mistakeFeatures, 'servers'].join()]
    : onlyFlags(on);
}

const samples: readonly (readonly [flags: readonly string[], seeds: number, coverage: SeedCoverage<SeedResult>])[] = [
  [[], 3, { snapshots: some(({ snapshots }) => snapshots) }],
  [['--residents'], 1, {}],
  [['--leaderless'], 1, { 'leaderless writes': some(({ leaderless }) => leaderless.writes) }],
  [['--watched'], 1, { events: some(({ watches }) => watches.events) }],
  [['--leaderless', '--watched'], 1, { 'leaderless writes': some(({ leaderless }) => leaderless.writes) }],
  [['--transactions'], 1, { transactions: some(({ transactions }) => transactions.done) }],
  [['--indexed'], 1, { 'checks of indexes': some(({ indexChecks }) => indexChecks) }],
  [['--cluster'], 2, { 'changes of the map': some(({ mapChanges }) => mapChanges) }],
  [['--splits'], 1, { splits: some(({ splits }) => splits) }],
  [
    storeFlags(['lock', 'cross-bucket', 'size'], ['bulk', 'mirror']),
    2,
    { 'features that met': some(({ pairs = [] }) => Number(pairs.includes('cross-bucket + size'))) },
  ],
  [
    storeFlags(['ordered', 'watch', 'history', 'jetstream', 'batching'], ['bulk', 'mirror', 'burst', 'upgrade']),
    1,
    {
      'a watcher of an ordered bucket': some(({ pairs = [] }) => Number(pairs.includes('ordered + watch'))),
      'a JetStream consumer beside batched calls': some(({ pairs = [] }) =>
        Number(pairs.includes('batching + jetstream')),
      ),
    },
  ],
  [
    onlyFlags(mistakeKinds),
    1,
    { 'every mistake': (all) => missingKindCount(all, [...mistakeKinds, 'stop-refused-during-snapshot']) === 0 },
  ],
  [
    onlyFlags(['new-cluster', 'old-machines']),
    1,
    { 'an old machine that withdrew': (all) => missingKindCount(all, ['stray-withdrawn']) === 0 },
  ],
  [
    onlyFlags(['servers', 'jetstream']),
    1,
    { 'a check of the availability': (all) => missingKindCount(all, ['availability-checked']) === 0 },
  ],
  [['--value-files'], 1, { 'reclaimed value files': some(({ valueFiles }) => valueFiles) }],
];

for (const [flags, seeds, coverage] of samples) {
  const always = {
    'successful operations': some(({ operations }) => operations.ok),
    faults: some(({ injected }) => Object.keys(injected).length),
  };
  test.serial(
    `${['sim', ...flags].join(' ')} passes a sample of seeds`,
    simulationSample(flags, { seeds, coverage: { ...always, ...coverage } }),
  );
}

test.serial(
  'sim:values passes a sample of seeds',
  valueSample({ seeds: 10, coverage: { crashes: (all) => sum(all, ({ counts }) => counts.crashes) > 0 } }),
);

test.serial('bucket quotas hold while leaders crash, pause and are partitioned, and a node joins', quotaSample(1));

test.serial('a lock has one holder at a time while leaders fail and clocks jump by hours', lockSample(1));
