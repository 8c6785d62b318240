/**
 * Goal: another site that also writes the bucket gets this site's writes, deletions included, and not its own writes
 * back.
 * Method: one request over scripted replicas.
 */
import test from '#ava';
import type { BucketId, ShardId } from '../../../../../src/base/index.js';
import { type CrdtObject, decodeObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { blankEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { KeyChangeListener } from '../../../../../src/node/watch/leaderless/key-change-listener.js';
import { LeaderlessRequest } from '../../../../../src/node/watch/leaderless/leaderless-request.js';
import { tokenCoversDots } from '../../../../../src/node/watch/leaderless/leaderless-token.js';
import { allKeysSelection } from '../../../../../src/node/watch/ordered/version-requests.js';
import { ReadAdmission, ReadQueues } from '../../../../../src/node/watch/read-admission.js';
import { Waiters } from '../../../../../src/node/watch/waiters.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const [ours, theirs] = [7, 9];
const shard = 1 as ShardId;
const bucket = { id: 3 as BucketId, name: 'carts', merging: { kind: 'siblings' } };
const value = (actor: number, number: number): CrdtObject['entries'][number] => ({
  ...blankEntry,
  kind: EntryKind.Value,
  actor,
  number,
  value: Buffer.from('x'),
});

const changed: Record<string, CrdtObject> = {
  written: { entries: [value(ours, 1)], context: new Map([[ours, 1]]) },
  brought: { entries: [value(theirs, 1)], context: new Map([[theirs, 1]]) },
  both: { entries: [value(ours, 2), value(theirs, 2)], context: new Map([[ours, 2]]) },
  deleted: {
    entries: [],
    context: new Map([
      [ours, 3],
      [theirs, 3],
    ]),
  },
};

async function sendRequest(since: string | undefined, selectionNumber = 5) {
  await initHash();
  const clock = new VirtualClock();
  const told: { readonly key: Buffer; readonly value?: Buffer }[] = [];
  const events = {
    add: (event: (typeof told)[number]) => told.push(event) > 0,
    clear: () => told.splice(0),
    get count() {
      return told.length;
    },
    finish: () => undefined,
  };
  const keys = Object.entries(changed).map(([name, object]) => ({ key: Buffer.from(name), object }));
  const shards = [{ shardId: shard, seen: new Map([[ours, 3]]), needsFullListing: false }];
  const request = new LeaderlessRequest(
    {
      clock,
      replicas: {
        arcs: { shardAt: () => shard, shards: [shard], foundingCount: 1 },
        hasCompleteReplica: () => true,
        hasLostDots: async () => false,
        wallMs: () => clock.wallMs(),
        read: async () => ({ keys, shards, resumeAfter: undefined }),
      },
      selectionNumber,
      listener: new KeyChangeListener(clock, new Waiters(clock, (listener) => listener.notify()), allKeysSelection),
    },
    {
      bucket: bucket as never,
      selection: { prefix: Buffer.alloc(0), isExact: false },
      since,
      timeoutMs: 1000,
      isFresh: false,
      isForSite: true,
      events: events as never,
      readAdmission: new ReadAdmission(new ReadQueues(clock), 1000),
    },
  );
  const response = await request.run();
  return { response, told };
}

test('a site gets everything at first, then the writes of this site', async (t) => {
  const first = await sendRequest(undefined);
  t.deepEqual(
    first.told.map(({ key }) => String(key)),
    Object.keys(changed),
    'also what it brought: it may have lost that',
  );
  t.is(first.response.merge, 'siblings');
  const next = await sendRequest(first.response.since);
  t.deepEqual(
    next.told.map(({ key }) => String(key)),
    ['written', 'both', 'deleted'],
  );
  const last = next.told.at(-1)?.value as Buffer;
  t.deepEqual(
    [...decodeObject(last).context],
    [...(changed.deleted as CrdtObject).context],
    'a deletion says what it replaced',
  );
});

test('a site that has followed another cluster before gets everything', async (t) => {
  const { told } = await sendRequest((await sendRequest(undefined)).response.since, 6);
  t.is(told.length, Object.keys(changed).length);
});

test('a token names the dots that it has seen', async (t) => {
  const { response } = await sendRequest((await sendRequest(undefined)).response.since);
  const upTo = (last: number) => {
    const events = new NodeClock();
    events.addUpTo(ours, last);
    return new Map([[shard, events]]);
  };
  t.true(tokenCoversDots(response.since, bucket, [shard], upTo(3)));
  t.false(tokenCoversDots(response.since, bucket, [shard], upTo(4)));
  t.false(tokenCoversDots(response.since, { id: 4 as BucketId }, [shard], upTo(3)), 'it is of another bucket');
  t.false(tokenCoversDots('no token', bucket, [shard], upTo(3)));
});

test('after a split, a token must cover the dots of both halves, whichever is older', async (t) => {
  const { response } = await sendRequest((await sendRequest(undefined)).response.since);
  const half = 2 as ShardId;
  const dots = (actor: number, last: number) => {
    const events = new NodeClock();
    events.addUpTo(actor, last);
    return events;
  };
  const covers = (...events: (readonly [ShardId, NodeClock])[]) =>
    tokenCoversDots(response.since, bucket, [shard, half], new Map(events));
  t.true(covers([shard, dots(ours, 3)]));
  t.false(covers([shard, dots(ours, 4)]));
  t.true(covers([shard, dots(ours, 3)], [half, dots(ours, 3)]));
  t.false(covers([shard, dots(ours, 3)], [half, dots(ours + 1000, 1)]), 'the half has written since');
});
