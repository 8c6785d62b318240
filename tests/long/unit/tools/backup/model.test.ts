/**
 * Goal: a backup is a consistent cut of all shards, across leader changes.
 * Method: random runs of a model of the protocol, checked by the content of the copies. The same runs must fail with
 * any one rule omitted.
 */
import test from '#ava';
import { sampled } from '../../../../support/sampled.js';
import { type Mistake, playRuns } from '../../../../unit/tools/backup/model/play.js';
import { mistakes } from '../../../../unit/tools/backup/model/rules.js';

test('a backup is a consistent cut', (t) => {
  const { backups, failure } = playRuns(1, sampled(3000));
  t.is(failure, undefined);
  t.true(backups > sampled(1000), `${backups} backups were whole`);
});

for (const mistake of Object.keys(mistakes) as Mistake[]) {
  test(`an omitted rule is detected: ${mistake}`, (t) => {
    t.not(playRuns(1, 40_000, mistake).failure, undefined);
  });
}
