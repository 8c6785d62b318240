/**
 * Goal: programs with overlapping calls pass with every client and in every scenario. Method: consecutive seeds of
 * `npm run sim -- --calls`.
 */
import test from '#ava';
import { simulationSample, sum } from '../samples.js';
import { clientKindOf, scenarioKindOf } from './plan.js';

test.serial(
  'sim --calls passes a sample of seeds',
  simulationSample(['--calls'], {
    seeds: 8,
    coverage: {
      'every client': (all) => new Set(all.map(({ seed }) => clientKindOf(seed))).size === 4,
      'every scenario': (all) => new Set(all.map(({ seed }) => scenarioKindOf(seed))).size === 6,
      'acknowledged, refused and abandoned calls': (all) =>
        (['ok', 'refused', 'unknown'] as const).every(
          (outcome) => sum(all, ({ operations }) => operations[outcome]) > 0,
        ),
    },
  }),
);
