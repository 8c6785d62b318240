/**
 * Goal: copies of leaderless data come to be equal, lose nothing that some disk had, and bring back nothing that was replaced, whatever
 * happens to messages, machines and disks. Method: random runs of the real rules (`model/run.ts`); tests/long/unit/leaderless has more runs, and
 * mistakes that they must find. `node dist/tests/unit/node/leaderless/model/main.js 300000` has more of them.
 */
import test from '#ava';
import { playRuns } from './model/play.js';

const runs = 500;

test('copies come to agree, lose nothing and bring back nothing', (t) => {
  t.is(playRuns(1, runs, 'none'), undefined);
});
