/** Goal: bare hosts pass larger samples of seeds, with each kind of load on Raft buckets. Method: `samples.ts`. */
import test from '#ava';
import { lockSample, missingKindCount, simulationSample, sum } from '../../../simulation/samples.js';
import { faultKinds } from '../../../simulation/world/faults/faults.js';
import { sampled } from '../../../support/sampled.js';

test.serial(
  'reads and writes are linearizable under all faults',
  simulationSample([], {
    seeds: 170,
    coverage: {
      'successful operations': (all) => sum(all, ({ operations }) => operations.ok) > sampled(30_000),
      elections: (all) => sum(all, ({ elections }) => elections) > sampled(340),
      'entries read back from disk': (all) => sum(all, ({ entriesReadBack }) => entriesReadBack) > 0,
      snapshots: (all) => sum(all, ({ snapshots }) => snapshots) > sampled(17),
      'rebuilt replicas': (all) => sum(all, ({ repairs }) => repairs) > sampled(6, 0),
      'nearly every kind of fault': (all) => missingKindCount(all, faultKinds) <= 3,
    },
  }),
);

test.serial(
  'in-process clients crash with their nodes under all faults, and pass the same checks as other clients',
  simulationSample(['--residents'], {
    seeds: 10,
    coverage: {
      'faults that concern them': (all) =>
        missingKindCount(all, ['kill', 'power-loss', 'transfer', 'clock-jump', 'partition', 'disconnect']) === 0,
    },
  }),
);

test.serial(
  'watchers keep a true copy of a bucket',
  simulationSample(['--watched'], {
    seeds: 50,
    coverage: { events: (all) => sum(all, ({ watches }) => watches.events) > sampled(2500) },
  }),
);

test.serial(
  'cross-shard transactions are atomic, and backups are consistent',
  simulationSample(['--transactions'], {
    seeds: 40,
    coverage: {
      transactions: (all) => sum(all, ({ transactions }) => transactions.done) > sampled(800),
      backups: (all) => sum(all, ({ transactions }) => transactions.backups) > sampled(40),
      'incremental backups': (all) => all.some(({ transactions }) => transactions.increments > 0),
    },
  }),
);

test.serial(
  'indexes and data agree after every applied entry and every batch of the engine',
  simulationSample(['--indexed'], {
    seeds: 30,
    coverage: { 'checks of indexes': (all) => sum(all, ({ indexChecks }) => indexChecks) > sampled(3000) },
  }),
);

test.serial('a lock has one holder at a time while leaders fail and clocks jump by hours', lockSample(sampled(6, 2)));
