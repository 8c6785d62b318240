/**
 * Goal: larger clusters keep every placement rule throughout their life cycle. Method: cases of `npm run
 * sim:placement`.
 */
import test from '#ava';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { runCase } from '../../../../simulation/placement/sequence.js';

test.before(() => initHash());

for (const zones of [1, 3, 5]) {
  for (const weights of ['equal', 'mixed'] as const) {
    test(`40 nodes of ${weights} weights in ${zones} zones break no rule`, (t) => {
      for (const { name, breaches, zoneViolations } of runCase({ nodes: 40, shards: 2000, zones, weights, seed: 2 })) {
        t.deepEqual(breaches, [], name);
        t.is(zoneViolations, 0);
      }
    });
  }
}
