/**
 * Goal: what a leader does for watchers is bounded for each request, and a write does not cost more when other buckets are watched.
 * Method: a change server over a real ring of changes that counts its walks and the values that are read.
 */
import test from '#ava';
import type { BucketId } from '../../../../src/base/index.js';
import {
  ChangeServer,
  type ChangeServerParts,
  maxChangesPerResponse,
  maxWaitingRequests,
} from '../../../../src/node/multiraft/changes/change-server.js';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import { type ChangesAnswer, type ChangesRequest, KeyChange } from '../../../../src/protocol/wire/index.js';
import type { ChangeFilter } from '../../../../src/storage/state-machine/changes/change-ring.js';
import { ChangeRing } from '../../../../src/storage/state-machine/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function started(ringBytes = 1024 * 1024) {
  const clock = new VirtualClock();
  const ring = new ChangeRing(ringBytes);
  const head = { lastChange: 0, revision: 0 };
  const counts = { walks: 0, values: 0, removalReads: 0 };
  const group = { shardId: 1, isReadable: true, raft: { isLeader: true, hearsQuorum: () => true } } as unknown as Group;
  const value = Buffer.alloc(50_000);
  const server = new ChangeServer({
    clock,
    bus: { maxPayloadBytes: 1_000_000 },
    groups: { get: () => group },
    maps: { hasSplits: false },
    store: {
      rememberValues: () => {},
      revisionOf: () => head.revision,
      changesSince: (_: number, since: number, bucketId: BucketId, filter: ChangeFilter) =>
        ++counts.walks && ring.since(head, since, bucketId, filter),
      changedKeysSince: (_: number, since: number, buckets: Set<BucketId>) =>
        ++counts.walks && ring.keysSince(head, since, buckets),
      getNow: (_: number, key: Buffer) =>
        key.includes('large') && ++counts.values ? { value: { value, revision: Number(key.subarray(5)) } } : undefined,
      removalsSince: () => new Promise((resolve) => ++counts.removalReads && clock.after(200, () => resolve([]))),
    },
  } as unknown as ChangeServerParts);
  const answers: ChangesAnswer[] = [];
  return {
    clock,
    server,
    counts,
    answers,
    ring,
    write(bucketId: number, key: string): void {
      head.revision++;
      ring.note(head, KeyChange.Put, bucketId as BucketId, Buffer.from(key), undefined, 0);
      server.onApplied(group);
      server.flush();
    },
    ask(more: Partial<ChangesRequest>): void {
      const usual = { shards: [1], since: [1], waitMs: 0, isFresh: false, removals: false, isOver: false, bucketId: 1 };
      server.ask({ ...usual, ...more }, (answer) => answers.push(answer));
    },
    told: () => answers.splice(0).flatMap(({ shards }) => shards),
  };
}

test('a write is looked at once, however many other buckets are watched, and they miss nothing', (t) => {
  const { ask, write, counts, told } = started(4096);
  for (let bucketId = 2; bucketId <= 500; bucketId++) ask({ bucketId, waitMs: 1000 });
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
  const { ask, write, told } = started();
  for (let at = 1; at <= maxChangesPerResponse + 100; at++) write(1, `k${at}`);
  ask({ maxBytes: 1_000_000 });
  ask({ since: [maxChangesPerResponse + 1] });
  ask({ prefix: Buffer.from('k40') });
  ask({ prefix: Buffer.from('k40'), isExact: true });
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

test('a node of release 0.2, which takes a response for complete, gets as many changes as fit', (t) => {
  const { ask, write, told } = started();
  for (let at = 1; at <= maxChangesPerResponse + 100; at++) write(1, `k${at}`);
  ask({});
  t.is(told()[0]?.changes.length, maxChangesPerResponse + 100);
});

test('values are read only as far as they fit the response', (t) => {
  const { ask, write, told, counts } = started();
  for (let at = 1; at <= 1000; at++) write(1, `large${at}`);
  ask({ maxBytes: 256 * 1024 });
  t.like(told()[0], { revision: 5, hasMore: true });
  t.is(counts.values, 6);
});

test('a response costs the leader about the same however far the watcher lags', (t) => {
  const { ask, write, told, ring } = started(8 * 1024 * 1024);
  for (let at = 1; at <= 50_000; at++) write(1, `large${at}`);
  let steps = 0;
  const isKept = Reflect.get(ring, 'isKept') as (place: number) => boolean;
  Reflect.set(ring, 'isKept', (place: number) => ++steps && isKept.call(ring, place));
  for (const since of [1, 6, 1022, 30_000]) {
    steps = 0;
    ask({ since: [since], maxBytes: 256 * 1024 });
    t.deepEqual(
      told()[0]?.changes.map(({ revision }) => revision - since),
      [0, 1, 2, 3, 4],
    );
    if (since > 1) t.true(steps < 3200, `${steps} steps`);
  }
});

test('reads of removals take turns, and those whose sender has given up are dropped', async (t) => {
  const { ask, clock, counts, answers, server } = started();
  for (let at = 0; at < 100; at++) ask({ removals: true });
  await clock.advance(1000);
  t.is(answers.length, 100);
  t.deepEqual([counts.removalReads, server.counters.changeQuestionsRefused], [12, 88]);
});

test('a listing of all removals ends at once if a shard has none, however high its revision is', async (t) => {
  const { ask, write, clock, told } = started();
  for (let at = 0; at < 2000; at++) write(1, 'a');
  ask({ removals: true, since: [0] });
  ask({ removals: true, since: [1] });
  await clock.advance(200);
  t.deepEqual(
    told().map(({ revision }) => revision),
    [0, 2000],
  );
});

test('only so many requests wait at a leader', (t) => {
  const { ask, answers, server } = started();
  for (let at = 0; at <= maxWaitingRequests; at++) ask({ waitMs: 1000 });
  t.deepEqual(answers, [{ shards: [], notLed: [1], leaders: [''] }]);
  t.is(server.counters.changeQuestionsRefused, 1);
});
