/**
 * Goal: a caught-up watcher takes its changes straight from the feed, and catches up only when the feed is not enough.
 * Method: two shards in memory. A page that is built by catching up shows in the node's look into its recent changes.
 */
import test from '#ava';
import type { BucketFeed } from '../../../../../src/node/watch/sharded/bucket-feed.js';
import { Shards } from './two-shards.js';

async function caughtUpWatcher() {
  const shards = new Shards();
  const pages = shards.stream((await shards.watch(undefined)).since);
  await shards.clock.advance(10);
  const [deps] = shards.watches['sources'].sharded['requestDepsByBucket'].values();
  const feed = deps?.watch.feed as BucketFeed;
  const { changesSince } = feed;
  const state = { hasCaughtUpAgain: false };
  feed.changesSince = (shard, revision) => {
    state.hasCaughtUpAgain = true;
    return changesSince.call(feed, shard, revision);
  };
  const told = async () => {
    await shards.clock.advance(10);
    return pages.map(({ events }) => events.map(({ key, value, revision }) => `${key} ${value} ${revision}`));
  };
  return { shards, pages, state, told };
}

test('a caught-up watcher is pushed each change without catching up, and can resume from its token', async (t) => {
  const { shards, pages, state, told } = await caughtUpWatcher();
  shards.put(1, 1);
  await told();
  shards.put(2, 1);
  t.deepEqual(await told(), [['1 short 1'], ['2 short 1']]);
  t.true(pages.every(({ isCaughtUp }) => isCaughtUp));
  t.false(state.hasCaughtUpAgain);
  const resumed = await shards.watch(pages[0]?.since);
  t.like(resumed, { told: ['2 short 1'], since: pages[1]?.since, isReset: false });
});

test('a page has only the newest change of each key, in the order of the revisions', async (t) => {
  const { shards, state, told } = await caughtUpWatcher();
  // The first put ends the feed's request, so the others arrive together.
  for (const [index, key] of ['1x', '1a', '1b', '1a'].entries()) shards.put(1, index + 1, false, key);
  t.deepEqual((await told()).flat(), ['1x short 1', '1b short 3', '1a short 4']);
  t.false(state.hasCaughtUpAgain);
});

test('a watcher catches up for a value that has to be read, and then takes changes from the feed again', async (t) => {
  const { shards, state, told } = await caughtUpWatcher();
  shards.put(1, 1, true);
  await told();
  t.true(state.hasCaughtUpAgain);
  state.hasCaughtUpAgain = false;
  shards.put(1, 2);
  t.deepEqual(await told(), [['1 long 1'], ['1 short 2']]);
  t.false(state.hasCaughtUpAgain);
});
