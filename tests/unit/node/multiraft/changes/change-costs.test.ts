/**
 * Goal: what a leader does for watchers is bounded for each request, and a write does not cost more when other buckets are watched.
 * Method: a change server over a real ring of changes that counts its walks and the values that are read.
 */
import test from '#ava';
import type { BucketId, ShardId } from '../../../../../src/base/index.js';
import { maxChangesPerResponse } from '../../../../../src/node/multiraft/changes/change-pages.js';
import { ChangeServer, type ChangeServerDeps } from '../../../../../src/node/multiraft/changes/change-server.js';
import { maxSubscriptions } from '../../../../../src/node/multiraft/changes/subscriptions.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { type ChangeFeedResponse, type ChangesQuery, KeyChange } from '../../../../../src/protocol/wire/index.js';
import type { ChangeFilter } from '../../../../../src/storage/state-machine/changes/change-ring.js';
import { ChangeRing } from '../../../../../src/storage/state-machine/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const shardId = 1 as ShardId;
const bucketId = 1 as BucketId;

function started(ringBytes = 1024 * 1024) {
  const clock = new VirtualClock();
  const ring = new ChangeRing(ringBytes);
  const head = { lastChangePosition: 0, revision: 0 };
  const counts = { walks: 0, values: 0, removalReads: 0 };
  const group = {
    shardId: 1,
    isReadable: true,
    raft: { isLeader: true, hasQuorumContact: () => true },
  } as unknown as RaftGroup;
  const value = Buffer.alloc(50_000);
  const server = new ChangeServer({
    clock,
    bus: { maxPayloadBytes: 1_000_000 },
    groups: { get: () => group },
    localMap: { hasSplits: false },
    store: {
      setKeepsChangeValues: () => {},
      revisionOf: () => head.revision,
      changesSince: (_: number, since: number, bucketId: BucketId, filter: ChangeFilter) =>
        ++counts.walks && ring.changesSince(head, since, bucketId, filter),
      changedKeysSince: (_: number, since: number, buckets: Set<BucketId>) =>
        ++counts.walks && ring.keysSince(head, since, buckets),
      getCached: (_: number, key: Buffer) =>
        key.includes('large') && ++counts.values ? { value: { value, revision: Number(key.subarray(5)) } } : undefined,
      removalsSince: () => new Promise((resolve) => ++counts.removalReads && clock.after(200, () => resolve([]))),
    },
  } as unknown as ChangeServerDeps);
  const responses: ChangeFeedResponse[] = [];
  return {
    clock,
    server,
    counts,
    responses,
    ring,
    write(bucketId: number, key: string): void {
      head.revision++;
      ring.append(head, KeyChange.Put, bucketId as BucketId, Buffer.from(key), undefined, 0);
      server.onApplied(group);
      server.flush();
    },
    sendRequest(more: Partial<ChangesQuery>): void {
      const usual = { shards: [shardId], since: [1], waitMs: 0, isFresh: false, bucketId };
      server.handleRequest({ type: 'changes', ...usual, ...more }, (response) => responses.push(response));
    },
    requestRemovals(since: number): void {
      server.handleRequest({ type: 'removals', shardId, since, bucketId }, (response) => responses.push(response));
    },
    told: () => responses.splice(0).flatMap(({ shards }) => shards),
  };
}

test('a write is looked at once, however many other buckets are watched, and they miss nothing', (t) => {
  const { sendRequest, write, counts, told } = started(4096);
  for (let bucketId = 2; bucketId <= 500; bucketId++) sendRequest({ bucketId: bucketId as BucketId, waitMs: 1000 });
  counts.walks = 0;
  for (let at = 0; at < 200; at++) write(1, 'a key of another bucket');
  t.is(counts.walks, 200);
  write(7, 'seven');
  t.deepEqual(
    told().map(({ revision, isForgotten, changes }) => [revision, isForgotten, changes.map(({ key }) => `${key}`)]),
    [[201, false, ['seven']]],
  );
});

test('a response has a bounded number of changes, and only the requested ones', (t) => {
  const { sendRequest, write, told } = started();
  for (let at = 1; at <= maxChangesPerResponse + 100; at++) write(1, `k${at}`);
  sendRequest({});
  sendRequest({ since: [maxChangesPerResponse + 1] });
  sendRequest({ prefix: Buffer.from('k40') });
  sendRequest({ prefix: Buffer.from('k40'), isExact: true });
  t.deepEqual(
    told().map(({ changes, revision, hasMore = false }) => [changes.length, revision - maxChangesPerResponse, hasMore]),
    [
      [maxChangesPerResponse, 0, true],
      [100, 100, false],
      [111, 100, false],
      [1, 100, false],
    ],
  );
});

test('values are read only as far as they fit the response', (t) => {
  const { sendRequest, write, told, counts } = started();
  for (let at = 1; at <= 1000; at++) write(1, `large${at}`);
  sendRequest({ maxBytes: 256 * 1024 });
  t.like(told()[0], { revision: 5, hasMore: true });
  t.is(counts.values, 6);
});

test('a response costs the leader about the same however far the watcher lags', (t) => {
  const { sendRequest, write, told, ring } = started(8 * 1024 * 1024);
  for (let at = 1; at <= 50_000; at++) write(1, `large${at}`);
  let steps = 0;
  const isKept = ring['isRetained'];
  ring['isRetained'] = (place) => ++steps > 0 && isKept.call(ring, place);
  for (const since of [1, 6, 1022, 30_000]) {
    steps = 0;
    sendRequest({ since: [since], maxBytes: 256 * 1024 });
    t.deepEqual(
      told()[0]?.changes.map(({ revision }) => revision - since),
      [0, 1, 2, 3, 4],
    );
    if (since > 1) t.true(steps < 3200, `${steps} steps`);
  }
});

test('reads of removals take turns, and those whose sender has given up are dropped', async (t) => {
  const { requestRemovals, clock, counts, responses, server } = started();
  for (let at = 0; at < 100; at++) requestRemovals(1);
  await clock.advance(1000);
  t.is(responses.length, 100);
  t.deepEqual([counts.removalReads, server.counters.changeQuestionsRefused], [12, 88]);
});

test('a listing of all removals ends at once if a shard has none, however high its revision is', async (t) => {
  const { requestRemovals, write, clock, told } = started();
  for (let at = 0; at < 2000; at++) write(1, 'a');
  requestRemovals(0);
  requestRemovals(1);
  await clock.advance(200);
  t.deepEqual(
    told().map(({ revision }) => revision),
    [0, 2000],
  );
});

test('only so many requests wait at a leader', (t) => {
  const { sendRequest, responses, server } = started();
  for (let at = 0; at <= maxSubscriptions; at++) sendRequest({ waitMs: 1000 });
  t.deepEqual(responses, [{ shards: [], notLed: [1], leaders: [''] }]);
  t.is(server.counters.changeQuestionsRefused, 1);
});
