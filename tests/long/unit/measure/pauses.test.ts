/** Goal: the pauses and shares of `measure paths` are right. Method: written-out histories of a fault from 0 to 1000 ms. */
import test from '#ava';
import { outcomeOf, type TimedWrite } from '../../../harness/measure/load/pauses.js';

const served = (sentMs: number, shard = 0): TimedWrite => ({ shard, sentMs, acknowledgedMs: sentMs + 10 });
const failed = (sentMs: number, error?: string): TimedWrite => ({ shard: 0, sentMs, acknowledgedMs: Infinity, error });
const outcome = (writes: readonly TimedWrite[]) => outcomeOf(writes, 0, { fromMs: 700, toMs: 900 }, 1000);

test('a pause counts from the fault, and the share only in the final window', (t) => {
  t.deepEqual(outcome([failed(100, 'TIMEOUT'), served(590), served(700), failed(800), failed(950)]), {
    pauseMs: 600,
    shardPauseMs: 600,
    successShare: 0.5,
    errors: { TIMEOUT: 1, PENDING: 1 },
  });
});

test('a client without a late acknowledgement has not recovered', (t) => {
  for (const writes of [[], [served(100), failed(800)]])
    t.like(outcome(writes), { pauseMs: Infinity, shardPauseMs: Infinity, successShare: 0 });
});

test('a working shard does not hide a stopped one', (t) => {
  t.like(outcome([served(390, 1), failed(750), served(790, 1)]), { pauseMs: 400, shardPauseMs: Infinity });
});
