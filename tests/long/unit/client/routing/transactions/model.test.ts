/**
 * Goal: cross-shard transactions are serializable despite delays, duplicates and crashes.
 * Method: random runs of a model of the protocol, checked only by what clients saw. The same runs must fail with any
 * one rule omitted.
 */
import test from '#ava';
import { sampled } from '../../../../../support/sampled.js';
import { type Mistake, playRuns } from '../../../../../unit/router/transactions/model/play.js';
import { mistakes } from '../../../../../unit/router/transactions/model/rules.js';

test('every run has a serial order that explains what clients saw', (t) => {
  t.is(playRuns(1, sampled(3000)), undefined);
});

for (const mistake of Object.keys(mistakes) as Mistake[]) {
  test(`an omitted rule is detected: ${mistake}`, (t) => {
    // Some mistakes show only in a rare run. The first failure ends the search.
    t.not(playRuns(1, 40_000, mistake), undefined);
  });
}
