/**
 * Goal: a node reports how long its hinted handoff backlog has made no progress. Method: a virtual clock, and replicas
 * as plain data.
 */
import test from '#ava';
import { type ShardId, shardId } from '../../../../../src/base/index.js';
import { HandoffBacklog } from '../../../../../src/node/leaderless/anti-entropy/handoff-backlog.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** This node is a regular replica of the shards below 100. */
const preferenceList = { isHolder: (id: ShardId) => id < 100 };

test('the time runs while the backlog stays or grows, and resets when it shrinks', async (t) => {
  const clock = new VirtualClock();
  const copies = new Map<number, { shardId: ShardId; isComplete: boolean }>();
  const put = (id: number, isComplete: boolean) => copies.set(id, { shardId: shardId(id), isComplete });
  const held = { [Symbol.iterator]: () => copies.values(), size: 0 };
  const waiting = new HandoffBacklog({ clock, preferenceList, localReplicas: held });
  const after = async (ms: number) => {
    await clock.advance(ms);
    const { leaderlessIncomplete, leaderlessIncompleteWaitMs, leaderlessGuests, leaderlessGuestsWaitMs } =
      waiting.counters;
    return [leaderlessIncomplete, leaderlessIncompleteWaitMs, leaderlessGuests, leaderlessGuestsWaitMs];
  };
  put(1, true);
  t.deepEqual(await after(1000), [0, 0, 0, 0]);
  put(2, false);
  put(100, true);
  t.deepEqual(await after(1000), [1, 0, 1, 0]);
  put(3, false);
  t.deepEqual(await after(1000), [2, 1000, 1, 1000]);
  put(2, true);
  t.deepEqual(await after(1000), [1, 0, 1, 2000]);
  copies.delete(100);
  t.deepEqual(await after(1000), [1, 1000, 0, 0]);
  put(3, true);
  t.deepEqual(await after(1000), [0, 0, 0, 0]);
});
