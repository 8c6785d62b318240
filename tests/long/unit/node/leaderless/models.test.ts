/**
 * Goal: leaderless replicas, and two sites that share a bucket, converge without losing or resurrecting a write.
 * Method: many random runs of the real rules, which must also find each of a set of mutants.
 */
import test from '#ava';
import { sampled } from '../../../../support/sampled.js';
import { moveMistakes, playMoves } from '../../../../unit/node/leaderless/model/moves.js';
import { type Mistake, playRuns } from '../../../../unit/node/leaderless/model/play.js';
import { mistakes } from '../../../../unit/node/leaderless/model/rules.js';
import { type SiteMistake, siteMistakes } from '../../../../unit/node/leaderless/model/sites-rules.js';
import { playSites } from '../../../../unit/node/leaderless/model/sites-run.js';

test('replicas converge', (t) => t.is(playRuns(1, sampled(2000), 'none'), undefined));

for (const mistake of (Object.keys(mistakes) as Mistake[]).filter((name) => name !== 'none')) {
  test(`the mistake "${mistake}" of a replica is found`, (t) => t.not(playRuns(1, 5000, mistake), undefined));
}

test('two sites converge', (t) => t.is(playSites(1, sampled(1200), 'none'), undefined));

for (const mistake of (Object.keys(siteMistakes) as SiteMistake[]).filter((name) => name !== 'none')) {
  test(`the mistake "${mistake}" of a site is found`, (t) => t.not(playSites(1, 3000, mistake), undefined));
}

test('runs of moves keep the overlap of quorums', (t) => t.is(playMoves(sampled(5000), 'none').failure, undefined));

for (const mistake of moveMistakes) {
  test(`the mistake "${mistake}" of a move is found`, (t) => t.not(playMoves(5000, mistake).failure, undefined));
}
