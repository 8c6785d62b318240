/**
 * Goal: leaderless replicas converge, lose nothing that was on some disk, and resurrect nothing that was replaced,
 * whatever happens to messages, machines and disks. Method: random runs of the real rules (`../model/run.ts`).
 * tests/long/unit/node/leaderless has more runs, and mistakes that they must detect. `node
 * dist/tests/unit/node/leaderless/model/main.js 300000` runs still more.
 */
import test from '#ava';
import { sampled } from '../../../../support/sampled.js';
import { playRuns } from '../model/play.js';

const runs = sampled(500);

test('replicas converge, lose nothing and resurrect nothing', (t) => {
  t.is(playRuns(1, runs, 'none'), undefined);
});
