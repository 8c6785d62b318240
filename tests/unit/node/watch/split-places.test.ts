/** Goal: a token from before a split says of each half what it said of the whole, and nothing that it cannot know. */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import type { Place } from '../../../../src/node/watch/resume-token.js';
import { afterSplits } from '../../../../src/node/watch/split-places.js';

/** Founded with 1 and 2; 1 was split into 3, and again into 4. */
const shards = [1, 4, 3, 2] as ShardId[];
const placeAt = (since: readonly number[], more: Partial<Place> = {}): Place => ({
  ...{ bucketId: 1, selection: 7, since, ahead: undefined, isTold: true, reading: undefined },
  ...more,
});

test('each half goes on from the revision of the shard that it was cut off', (t) => {
  t.deepEqual(afterSplits(placeAt([10, 20]), shards, 2).place?.since, [10, 10, 10, 20]);
  t.like(afterSplits(placeAt([10, 30, 20]), shards, 2), { place: { since: [10, 10, 30, 20] }, unsure: [] });
});

test('what was ahead in a split shard is asked of its leaders anew', (t) => {
  const { place, unsure } = afterSplits(placeAt([10, 30, 20], { ahead: [99, 35, 20] }), shards, 2);
  t.deepEqual(
    [place?.ahead, unsure],
    [
      [10, 10, 35, 20],
      [0, 1],
    ],
  );
});

test('a reading goes on, but not from the midst of the removals of a split shard', (t) => {
  const readingAt = (shard: number) => ({ targets: [15, 25], removals: { shard, revision: 12 }, last: undefined });
  t.deepEqual(afterSplits(placeAt([10, 20], { reading: readingAt(1) }), shards, 2).place?.reading, {
    ...{ targets: [15, 15, 15, 25], removals: { shard: 3, revision: 12 }, last: undefined },
  });
  t.is(afterSplits(placeAt([10, 20], { reading: readingAt(0) }), shards, 2).place, undefined);
});

test('a token of more shards, or of fewer than there ever were, says nothing', (t) => {
  t.deepEqual(afterSplits(placeAt([1, 2, 3, 4, 5]), shards, 2), { place: undefined, unsure: [0, 1, 2, 3] });
  t.deepEqual(afterSplits(placeAt([1]), shards, 2), { place: undefined, unsure: [] });
});
