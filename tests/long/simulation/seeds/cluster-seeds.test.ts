/** Goal: self-managed clusters pass larger samples of seeds. Method: `samples.ts`. */
import test from '#ava';
import { missingKindCount, quotaSample, simulationSample, sum } from '../../../simulation/samples.js';
import { clusterFaultKinds } from '../../../simulation/world/faults/faults.js';
import { sampled } from '../../../support/sampled.js';

test.serial(
  'nodes join, leave and die, and shards move, under all faults',
  simulationSample(['--cluster'], {
    seeds: 13,
    coverage: {
      'successful operations': (all) => sum(all, ({ operations }) => operations.ok) > sampled(3000),
      'changes of the map': (all) => sum(all, ({ mapChanges }) => mapChanges) > sampled(50),
      'membership entries': (all) => sum(all, ({ configurations }) => configurations) > sampled(80),
      'most kinds of orders': (all) => missingKindCount(all, clusterFaultKinds) <= 3,
    },
  }),
);

test.serial(
  'the replication factor changes amid faults',
  simulationSample(['--cluster', '--with', 'set-replication'], {
    seeds: 8,
    coverage: { orders: (all) => missingKindCount(all, ['set-replication']) === 0 },
  }),
);

test.serial(
  'shards are split amid moves, snapshots, kills and sessions',
  simulationSample(['--splits'], {
    seeds: 8,
    coverage: {
      splits: (all) => sum(all, ({ splits }) => splits) >= sampled(8),
      'a split beside watchers': (all) => all.some(({ watches, splits }) => splits > 0 && watches.events > 0),
      'a split beside transactions': (all) =>
        all.some(({ transactions, splits }) => splits > 0 && transactions.done > 0),
    },
  }),
);

test.serial(
  'shards whose values lie in value files are split',
  simulationSample(['--splits', '--value-files'], {
    seeds: 28,
    coverage: {
      'reclaimed value files': (all) => all.filter(({ valueFiles }) => valueFiles > 0).length >= sampled(28),
    },
  }),
);

test.serial(
  'bucket quotas hold while leaders crash, pause and are partitioned, and a node joins',
  quotaSample(sampled(5, 1)),
);
