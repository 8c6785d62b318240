/**
 * Goal: a token from before a split claims for each half what it claimed for the whole, and nothing that it cannot
 * know.
 */
import test from '#ava';
import type { ShardId } from '../../../../../src/base/index.js';
import type { ResumePosition } from '../../../../../src/node/watch/resume-token.js';
import { convertPositionAfterSplits } from '../../../../../src/node/watch/sharded/split-positions.js';

/** The cluster was bootstrapped with shards 1 and 2. Shard 3 was split off 1, and then shard 4. */
const shards = [1, 4, 3, 2] as ShardId[];
const placeAt = (since: readonly number[], more: Partial<ResumePosition> = {}): ResumePosition => ({
  bucketId: 1,
  selection: 7,
  since,
  ahead: undefined,
  isCaughtUpSent: true,
  backfillProgress: undefined,
  ...more,
});

test('each half resumes from the revision of its parent shard', (t) => {
  t.deepEqual(convertPositionAfterSplits(placeAt([10, 20]), shards, 2).position?.since, [10, 10, 10, 20]);
  t.like(convertPositionAfterSplits(placeAt([10, 30, 20]), shards, 2), {
    position: { since: [10, 10, 30, 20] },
    unverifiedShards: [],
  });
});

test('changes that were sent ahead in a split shard are requested from its leaders again', (t) => {
  const { position, unverifiedShards } = convertPositionAfterSplits(
    placeAt([10, 30, 20], { ahead: [99, 35, 20] }),
    shards,
    2,
  );
  t.deepEqual(
    [position?.ahead, unverifiedShards],
    [
      [10, 10, 35, 20],
      [0, 1],
    ],
  );
});

test('a backfill resumes, but not from the middle of the removals of a split shard', (t) => {
  const readingAt = (shard: number) => ({ targets: [15, 25], removals: { shard, revision: 12 }, lastKey: undefined });
  t.deepEqual(
    convertPositionAfterSplits(placeAt([10, 20], { backfillProgress: readingAt(1) }), shards, 2).position
      ?.backfillProgress,
    {
      targets: [15, 15, 15, 25],
      removals: { shard: 3, revision: 12 },
      lastKey: undefined,
    },
  );
  t.is(
    convertPositionAfterSplits(placeAt([10, 20], { backfillProgress: readingAt(0) }), shards, 2).position,
    undefined,
  );
});

test('a token of more shards, or of fewer than there ever were, is ignored', (t) => {
  t.deepEqual(convertPositionAfterSplits(placeAt([1, 2, 3, 4, 5]), shards, 2), {
    position: undefined,
    unverifiedShards: [0, 1, 2, 3],
  });
  t.deepEqual(convertPositionAfterSplits(placeAt([1]), shards, 2), { position: undefined, unverifiedShards: [] });
});
