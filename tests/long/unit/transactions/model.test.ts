/**
 * Goal: whatever is late, comes twice or dies, transactions over several shards are one after the other for everybody. Method: random runs of the
 * protocol as a model, judged by what users saw alone; and the same runs with one rule left out, each of which has to be found out.
 */
import test from '#ava';
import { type Mistake, playRuns } from '../../../unit/client/direct/transaction-model/play.js';
import { mistakes } from '../../../unit/client/direct/transaction-model/rules.js';

test('every run has an order that explains what users saw', (t) => {
  t.is(playRuns(1, 3000), undefined);
});

for (const mistake of Object.keys(mistakes) as Mistake[]) {
  test(`a rule left out is found out: ${mistake}`, (t) => {
    // Some take a rare run. The first one ends the search.
    t.not(playRuns(1, 40_000, mistake), undefined);
  });
}
