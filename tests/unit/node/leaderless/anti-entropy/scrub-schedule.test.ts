/** Goal: the schedule that Raft and leaderless scrubs share picks shards in the right order and reports their state. */
import test from '#ava';
import { nodeId, shardId } from '../../../../../src/base/index.js';
import { type ScheduledShard, ScrubSchedule } from '../../../../../src/node/leaderless/index.js';

/** Shards 1, 2, ... with the given due times. */
const scheduleOf = (...dueTimesMs: number[]): ScrubSchedule<ScheduledShard> =>
  new ScrubSchedule(
    dueTimesMs.map((dueMs, at) => [shardId(at + 1), { dueMs, isRequested: false, lastScrub: undefined }]),
  );

test('requested shards come first, then due ones by rank or in insertion order, and running ones do not wait', (t) => {
  const schedule = scheduleOf(100, 50, 101, 900, 0);
  const waiting = (rank?: (shard: ScheduledShard) => number): number[] =>
    schedule.dueShards(100, rank).map(([id]) => id);
  t.deepEqual(waiting(), [1, 2, 5]);
  schedule.request([shardId(4), shardId(9)]);
  t.deepEqual(waiting(), [4, 1, 2, 5]);
  t.deepEqual(
    waiting(({ dueMs }) => dueMs),
    [4, 5, 2, 1],
  );
  schedule.runningShards.add(shardId(4)).add(shardId(2));
  t.deepEqual(waiting(), [1, 5]);
});

test('requested and running shards are reported as under way, and shards that are merely due are not', (t) => {
  const schedule = scheduleOf(0, 0, 900);
  schedule.request([shardId(3)]);
  schedule.runningShards.add(shardId(2)).add(shardId(9));
  t.deepEqual(schedule.report(100), { comparisons: [], underWay: [shardId(2), shardId(3)] });
});

test('a report gives the age of each last result, and omits empty fields', (t) => {
  const schedule = scheduleOf(0, 0, 0);
  const missing = [nodeId('n3')];
  const difference = { sides: [[nodeId('n1')], [nodeId('n2')]], isDecided: false, buckets: [], arcs: [] };
  const [first, second] = [...schedule.values()] as [ScheduledShard, ScheduledShard];
  first.lastScrub = { index: 7, atMs: 40.4, missing: [], difference: undefined };
  second.lastScrub = { index: 8, atMs: 90, missing, difference };
  t.deepEqual(schedule.report(100).comparisons, [
    { shardId: shardId(1), index: 7, agoMs: 60 },
    { shardId: shardId(2), index: 8, agoMs: 10, missing, difference },
  ]);
});
