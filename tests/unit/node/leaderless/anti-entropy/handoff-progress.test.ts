/**
 * Goal: read and write quorums overlap while a shard moves, and its handoff ends. Method: random runs of the real rules
 * (`../model/moves.ts`). tests/long/unit/node/leaderless has more runs, and mistakes that they must detect.
 */
import test from '#ava';
import { sampled } from '../../../../support/sampled.js';
import { playMoves } from '../model/moves.js';

const runs = sampled(300);

test('a read that meets its quorum has every earlier write that met its own, and handoffs end', (t) => {
  const { failure, handoffs, checkedReads } = playMoves(runs, 'none');
  t.is(failure, undefined);
  t.true(handoffs > runs, `${handoffs} handoffs`);
  t.true(checkedReads > 10 * runs, `${checkedReads} reads`);
});
