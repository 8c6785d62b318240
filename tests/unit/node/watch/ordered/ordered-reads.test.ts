/**
 * Goal: a reader of an ordered bucket misses no key and no removal when its pages come from different places: the leader's
 * storage, the leader's memory and the node's feed.
 * Method: a scripted leader. The test gives the response to each read, and to each poll of the feed.
 */
import { setImmediate } from 'node:timers/promises';
import test, { type ExecutionContext } from '#ava';
import { systemClock as clock, emptyBytes, nodeId } from '../../../../../src/base/index.js';
import { ConsumerMemoryBudget } from '../../../../../src/gateway/jetstream-api/consumers/budget.js';
import { ListingStarts } from '../../../../../src/gateway/jetstream-api/consumers/listing-starts.js';
import { OrderedBucketSource } from '../../../../../src/gateway/jetstream-api/consumers/ordered-bucket-source.js';
import { parseConsumerSettings } from '../../../../../src/gateway/jetstream-api/consumers/settings.js';
import type { OrderedBucket, WatchResponseEvent } from '../../../../../src/node/watch/index.js';
import { LeaderResolver } from '../../../../../src/node/watch/leader-resolver.js';
import { OrderedReads, retainedVersionsQuery } from '../../../../../src/node/watch/ordered/ordered-reads.js';
import { OrderedRequest } from '../../../../../src/node/watch/ordered/ordered-request.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import {
  type BucketHead,
  emptyBucketHead,
  KeyChange,
  Mark,
  type VersionPage,
  type VersionsQuery,
} from '../../../../../src/protocol/wire/index.js';
import { silentLogger } from '../../../../support/silent-logger.js';

await initHash();

const bucket = { id: 2, name: 'b', ordered: true, ringTag: 1, ttlMs: 0, createdAtMs: 1 } as OrderedBucket;
const selection = { prefix: emptyBytes, isExact: false };
const hourMs = 3_600_000;

type Scripted = Partial<Omit<VersionPage, 'head'>> & { readonly upTo: number; readonly head: Partial<BucketHead> };

/** `puts` has the revision of each key. By default the page is from the leader's memory. */
function pageOf(puts: Record<string, number>, { head, ...rest }: Scripted, writtenAtMs = 1): VersionPage {
  const { revision = rest.upTo } = head;
  const versions = Object.entries(puts).map(([key, revision]) => ({
    key: Buffer.from(key),
    revision,
    kind: KeyChange.Put,
    mark: Mark.Plain,
    value: emptyBytes,
    valueBytes: 0,
    writtenAtMs,
    expiresAtMs: 0,
    isLeased: false,
    isSuperseded: false,
  }));
  const usual = { shardRevision: revision, failoverNumber: 1, firstHead: revision, wallMs: 1 };
  return {
    ...usual,
    isComplete: true,
    isDiverged: false,
    versions,
    head: { ...emptyBucketHead, ...head, revision },
    ...rest,
  };
}

const responseWith = (versions: VersionPage) => ({ shards: [], notLed: [], leaders: [], versions });

function nodeOf(t: ExecutionContext) {
  const script: VersionPage[] = [];
  let answerPoll = (_: VersionPage): void => {};
  const sendRequest = async (_: string, { isFresh }: VersionsQuery) =>
    responseWith(
      isFresh ? (script.shift() ?? t.fail('an unexpected read')) : await new Promise((done) => (answerPoll = done)),
    );
  const locations = { leaderOf: () => nodeId('n1'), replicasOf: () => [], setLeaderListener: () => {} };
  const leaders = new LeaderResolver(locations, clock, () => false);
  const reads = new OrderedReads({
    clock,
    changeRequests: { send: sendRequest },
    leaders,
    shardAt: () => 1,
    checkBucketWatchable: () => {},
  } as never);
  t.teardown(() => reads.stopFeedsWhere(() => true));
  const follow = (after: number, shardRevision: number, waitMs: number) => {
    const query = { ...retainedVersionsQuery, retainedUpTo: 0, after, shardRevision, failoverNumber: 1 };
    return reads.follow(bucket, selection, query, { isFresh: false, waitMs, timeoutMs: hourMs });
  };
  return {
    reads,
    script,
    follow,
    /** Starts the feed at a revision, as another watcher would, and then gives it a page. */
    async feed(revision: number, page: VersionPage) {
      script.push(pageOf({}, { upTo: revision, head: {} }));
      const followed = follow(revision, revision, hourMs);
      await setImmediate();
      answerPoll(page);
      await followed;
    },
    answerPoll: (page: VersionPage) => answerPoll(page),
    /** One request of a native watcher. */
    async watch(since: string | undefined, isFresh = false, versions?: 'all') {
      const keys: string[] = [];
      const events = {
        add: ({ key }: WatchResponseEvent) => keys.push(key.toString()) > 0,
        get count() {
          return keys.length;
        },
      };
      const query = { bucket, selection, since, events, timeoutMs: hourMs, isFresh, versions };
      return { ...(await new OrderedRequest({ clock, reads, selectionNumber: 1 }, query as never).run()), keys };
    },
  };
}

test('a reader waits while the feed has yet to reach a purge that it has heard of', async (t) => {
  const node = nodeOf(t);
  const head = { vanishedAt: 3, vanishedAfter: 2 };
  // The purge was applied while the leader read this page from its storage.
  await node.feed(1, pageOf({ b: 2 }, { upTo: 2, shardRevision: 2, isComplete: false, head }));
  const followed = node.follow(2, 2, hourMs);
  await setImmediate();
  t.is(node.reads.waitingCount, 1, 'a consumer would otherwise ask again at once, and never yield to the event loop');
  node.answerPoll(pageOf({}, { upTo: 2, shardRevision: 3, head }));
  t.like(await followed, { shardRevision: 3, head });
});

/** The keys a, b and z exist. While the first page is read, b and then z are written again. The feed has only b so far. */
async function nodeWithLaggingFeed(t: ExecutionContext) {
  const node = nodeOf(t);
  await node.feed(3, pageOf({ b: 4 }, { upTo: 4, head: {} }));
  const head = { revision: 5, keys: 3 };
  node.script.push(
    pageOf({ a: 1 }, { upTo: 3, firstHead: 3, shardRevision: 3, isComplete: false, head }),
    pageOf({ b: 4, z: 5 }, { upTo: 5, head }),
  );
  return node;
}

test('a new watcher has every key when it is caught up, even if the feed lags', async (t) => {
  const node = await nodeWithLaggingFeed(t);
  const first = await node.watch(undefined);
  t.like(first, { keys: ['a'], isCaughtUp: false });
  const second = await node.watch(first.since);
  t.deepEqual([second.keys, second.isCaughtUp], [['b', 'z'], true]);
  node.answerPoll(pageOf({ z: 5, later: 6 }, { upTo: 6, head: {} }));
  await setImmediate();
  t.deepEqual((await node.watch(second.since)).keys, ['later'], 'changes come from the feed');
});

test('a watcher of all versions from a revision has every key when it is caught up, even if the feed lags', async (t) => {
  const node = await nodeWithLaggingFeed(t);
  const { since } = await node.watch('0', false, 'all');
  t.like(await node.watch(since, false, 'all'), { keys: ['b', 'z'], isCaughtUp: true });
});

async function keysListed(reads: OrderedReads, config: object): Promise<readonly string[]> {
  const settings = parseConsumerSettings(
    'b',
    { name: undefined, filter: undefined, replyTo: '_INBOX.b' },
    config,
    'name',
  );
  const deps = {
    clock,
    logger: silentLogger,
    bus: { newInbox: () => 'pin' },
    watches: { ordered: reads },
    listingStarts: new ListingStarts(clock),
    pageBudget: new ConsumerMemoryBudget(2 ** 30, () => false),
  };
  const source = new OrderedBucketSource(deps as never, bucket, settings as never);
  await source.open();
  const keys = [];
  while (source.pending > 0) keys.push(...((await source.next()) ?? []).map(({ key }) => key));
  return keys;
}

test('the listing of a consumer has every key, even if the feed lags', async (t) => {
  const { reads, script } = await nodeWithLaggingFeed(t);
  // The consumer reads the head, then the first page without a pin, and then that page with one.
  script.unshift(script[0] as VersionPage, script[0] as VersionPage);
  // The release of the pin is a read too.
  script.push(script.at(-1) as VersionPage);
  t.deepEqual(await keysListed(reads, { deliver_policy: 'last_per_subject' }), ['a', 'b', 'z']);
});

test('a consumer does not take a long run of overwritten revisions for a restore', async (t) => {
  const { reads, script } = nodeOf(t);
  // Another key was purged after the last write of the hot one.
  const end = { upTo: 900_000, head: { vanishedAt: 900_001, vanishedAfter: 900_000 } };
  script.push(pageOf({ hot: 900_000 }, end), pageOf({ hot: 900_000 }, end), pageOf({ cold: 1, hot: 900_000 }, end));
  t.deepEqual(await keysListed(reads, { deliver_policy: 'by_start_sequence', opt_start_seq: 50 }), ['hot']);
});

for (const [cause, floor, writtenAtMs] of [
  ['a restore into a new cluster', 1_000_000, 0],
  ['a forced recovery', 2 ** 36, 1],
] as const) {
  test(`a consumer that resumes from a revision that was lost in ${cause} gets every key`, async (t) => {
    const { reads, script } = nodeOf(t);
    const end = { upTo: floor, head: { vanishedAt: floor, vanishedAfter: floor - 1 } };
    const kept = pageOf({ cold: 1 }, end, writtenAtMs);
    script.push(pageOf({}, end), pageOf({}, end), kept, kept);
    t.deepEqual(await keysListed(reads, { deliver_policy: 'by_start_sequence', opt_start_seq: 50 }), ['cold']);
  });
}

test('a watcher is reset if a dropped marker has left the memory of the leader before its turn', async (t) => {
  const { script, watch } = nodeOf(t);
  // Key a was deleted at revision 3, and its marker was purged.
  const head = { revision: 3, droppedUpTo: 3, droppedAt: 4 };
  script.push(pageOf({ a: 2 }, { upTo: 2, shardRevision: 4, head }));
  const { since } = await watch('1');
  const stored = pageOf({}, { upTo: 3, shardRevision: 4, isComplete: false, head });
  script.push(stored, stored);
  t.like(await watch(since), { isReset: true, resetReason: 'expired', isCaughtUp: true });
  script.push(pageOf({ marker: 3 }, { upTo: 3, shardRevision: 4, head }));
  t.like(await watch(since), { isReset: false, isCaughtUp: true }, 'no reset while the memory has it');
});

test('a replay from revision 0 is not reset for a marker that was dropped before it began', async (t) => {
  const { script, watch } = nodeOf(t);
  const stored = { shardRevision: 5, isComplete: false, head: { revision: 4, droppedUpTo: 3, droppedAt: 5 } };
  script.push(pageOf({ a: 1 }, { upTo: 1, ...stored }), pageOf({ b: 4 }, { upTo: 4, ...stored }));
  t.like(await watch((await watch('0')).since), { keys: ['b'], isReset: false, isCaughtUp: true });
});

test('a watcher at revision 0 does not get purged values from the memory of the leader', async (t) => {
  const { script, watch } = nodeOf(t);
  const purged = { upTo: 1, shardRevision: 2, head: { vanishedAt: 2, vanishedAfter: 1 } };
  script.push(pageOf({ a: 1 }, purged), pageOf({}, { ...purged, isComplete: false }));
  const { keys, resetReason } = await watch('0');
  t.deepEqual([keys, resetReason], [[], 'expired']);
});

test('a prefix that is longer than any key is refused, and does not make the leader seem silent', async (t) => {
  const { reads, script } = nodeOf(t);
  const read = (bytes: number) =>
    reads.read(bucket, { prefix: Buffer.alloc(bytes), isExact: true }, retainedVersionsQuery, hourMs);
  script.push(pageOf({}, { upTo: 1, head: {} }));
  await t.throwsAsync(read(65_536), { code: 'TOO_LARGE' });
  t.like(await read(65_535), { upTo: 1 });
});

test('a leader that has no capacity for a read is reported as busy, and only a missing one as NO_LEADER', async (t) => {
  const readWith = (response: object | undefined) => {
    const leaders = { nodeToAskFor: () => 'n1', recordResponse: () => {} };
    const changeRequests = { send: async () => response };
    const deps = { clock, changeRequests, leaders, shardAt: () => 1, checkBucketWatchable: () => {} };
    return new OrderedReads(deps as never).read(bucket, selection, retainedVersionsQuery, 0);
  };
  await t.throwsAsync(readWith({ shards: [], notLed: [], leaders: [] }), { code: 'BUSY' });
  await t.throwsAsync(readWith({ shards: [], notLed: [1], leaders: [''] }), { code: 'NO_LEADER' });
  await t.throwsAsync(readWith(undefined), { code: 'NO_LEADER' });
});

test('a watcher with a position gets it back, and no error, while the leader has no capacity', async (t) => {
  const leaders = { nodeToAskFor: () => 'n1', recordResponse: () => {} };
  const changeRequests = { send: async () => ({ shards: [], notLed: [], leaders: [] }) };
  let nowMs = 0;
  const hastyClock = { nowMs: () => (nowMs += hourMs) };
  const deps = { clock: hastyClock, changeRequests, leaders, shardAt: () => 1, checkBucketWatchable: () => {} };
  const requestDeps = { clock, reads: new OrderedReads(deps as never), selectionNumber: 1 };
  const request = new OrderedRequest(requestDeps, { bucket, selection, since: '7', timeoutMs: 0 } as never);
  t.like(await request.run(), { since: '7', isCaughtUp: false, isLeaderUnreachable: true });
});

test('a token of an empty bucket is reset if a marker was dropped, since its watcher may have the key', async (t) => {
  const node = nodeOf(t);
  const later = pageOf(
    { b: 2 },
    { upTo: 3, shardRevision: 4, isComplete: false, head: { droppedUpTo: 3, droppedAt: 4 } },
  );
  node.script.push(pageOf({}, { upTo: 0, head: {} }), later, later);
  const { since } = await node.watch(undefined);
  t.like(await node.watch(since), { isReset: true, keys: ['b'] });
});

test('a fresh request is not caught up by a feed that lags', async (t) => {
  const node = nodeOf(t);
  await node.feed(3, pageOf({ b: 4 }, { upTo: 4, head: {} }));
  const head = { revision: 5 };
  node.script.push(pageOf({}, { upTo: 3, shardRevision: 3, head }), pageOf({ b: 4, z: 5 }, { upTo: 5, head }));
  t.deepEqual((await node.watch('1', true)).keys, ['b', 'z']);
});

test('the feed does not hide the gap in a page from storage', async (t) => {
  const node = nodeOf(t);
  const stored = pageOf({ hot: 4 }, { upTo: 4, isComplete: false, head: {} });
  const fed = node.feed(1, stored);
  node.script.push(stored, stored);
  await fed;
  t.like(await node.watch('1'), { keys: ['hot'], gap: { fromRevision: 2, toRevision: 3 } });
});
