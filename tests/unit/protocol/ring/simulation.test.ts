/**
 * Goal: clusters keep every placement rule through all their changes. Method: small runs of `npm run sim:placement`.
 */
import test from '#ava';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { type PlacementCase, runCase, stepNames } from '../../../simulation/placement/sequence.js';
import { sampled } from '../../../support/sampled.js';

test.before(() => initHash());

const cases: readonly PlacementCase[] = [1, 3, 5].flatMap((zones) =>
  (['equal', 'mixed'] as const).map((weights) => ({ nodes: 12, shards: 400, zones, weights, seed: 1 })),
);

const withHosts: PlacementCase = {
  nodes: 36,
  shards: 400,
  zones: 6,
  perHost: 3,
  regions: 3,
  weights: 'mixed',
  seed: 3,
};

test('no step in the history of a cluster breaks a placement rule', (t) => {
  const seen = new Set<string>();
  for (const given of [...cases.slice(-sampled(cases.length, 2)), withHosts]) {
    for (const { name, breaches, zoneViolations } of runCase(given)) {
      seen.add(name);
      t.deepEqual(breaches, [], `${name}, ${JSON.stringify(given)}`);
      t.is(zoneViolations, 0);
    }
  }
  t.deepEqual([...seen].sort(), [...stepNames].sort());
});

test('the same seed gives the same history', (t) => {
  const given: PlacementCase = { nodes: 20, shards: 300, zones: 4, weights: 'mixed', seed: 7 };
  const outcome = (): unknown => [...runCase(given)].map(({ planMs, leadersMs, ...stats }) => stats);
  t.deepEqual(outcome(), outcome());
});
