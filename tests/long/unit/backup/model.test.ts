/**
 * Goal: a backup is of one moment of all shards, whoever leads them. Method: random runs of the protocol as a model, judged by what the copies
 * hold; and the same runs with one rule left out, each of which has to be found out.
 */
import test from '#ava';
import { type Mistake, playRuns } from '../../../unit/tools/backup/model/play.js';
import { mistakes } from '../../../unit/tools/backup/model/rules.js';

test('what a backup has was so at one moment', (t) => {
  const { backups, failure } = playRuns(1, 3000);
  t.is(failure, undefined);
  t.true(backups > 1000, `${backups} backups were whole`);
});

for (const mistake of Object.keys(mistakes) as Mistake[]) {
  test(`a rule left out is found out: ${mistake}`, (t) => {
    t.not(playRuns(1, 40_000, mistake).failure, undefined);
  });
}
