/** Goal: a page of a leaderless watch has a budget too. Method: in-memory replicas that hold only deleted keys. */
import test from '#ava';
import type { BucketId, ShardId } from '../../../../src/base/index.js';
import type { Found } from '../../../../src/node/leaderless/index.js';
import {
  WatchedReplicas,
  type WatchedReplicasParts,
} from '../../../../src/node/leaderless/watching/watched-replicas.js';
import { LeaderlessRequest } from '../../../../src/node/watch/leaderless-request.js';
import { Listener } from '../../../../src/node/watch/listeners.js';
import { maxRecordsAPage, ReadAdmission, ReadQueues } from '../../../../src/node/watch/read-admission.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { pagesOf } from '../../../simulation/watch-load.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const shardId = 1 as ShardId;
const shards = [{ shardId, seen: new Map(), isForgotten: false }];
const deleted = { key: Buffer.from('k'), object: { entries: [], context: new Map() } };

test('a backfill through deleted keys ends its page at the budget, and the next page goes on from there', async (t) => {
  await initHash();
  const clock = new VirtualClock();
  const pagesRead: number[] = [];
  const find = async ({ after }: { readonly after: Buffer | undefined }): Promise<Found> => {
    if (after === undefined) return { keys: [], shards, last: undefined };
    const page = Number(after.toString()) + 1;
    pagesRead.push(page);
    return { keys: Array(1000).fill(deleted), shards, last: page < 30 ? Buffer.from(`${page}`) : undefined };
  };
  const ask = (since: string | undefined) =>
    new LeaderlessRequest(
      {
        clock,
        selectionNumber: 1,
        listener: new Listener(clock),
        copies: {
          arcs: { shardAt: () => shardId, shards: [shardId], foundingCount: 1 },
          find,
          isHere: () => true,
          hasLost: async () => false,
          wallMs: () => 0,
        },
      },
      {
        bucket: { id: 1, merging: { kind: 'siblings' } } as never,
        selection: { prefix: Buffer.alloc(0), isExact: false },
        since,
        timeoutMs: 1000,
        isFresh: false,
        events: pagesOf(10).begin(),
        turns: new ReadAdmission(new ReadQueues(clock), 1000),
      },
    ).answer();
  const first = await ask(undefined);
  t.deepEqual([first.isCaughtUp, 1000 * pagesRead.length], [false, maxRecordsAPage]);
  t.true((await ask(first.since)).isCaughtUp);
  t.deepEqual([pagesRead.length, pagesRead.at(-1)], [30, 30]);
});

test('a replica that leaves the node while a request waits for its turn is not read', async (t) => {
  const key = { bucketId: 1 as BucketId, key: Buffer.from('k') };
  const copy = {
    copy: { clock: { base: new Map([[1, 1]]) } },
    events: { eachKnown: (each: (actor: number, number: number, of: typeof key) => void) => each(1, 1, key) },
    // A removed replica finds no key, or never calls back.
    look: (_: unknown, done: (object: unknown) => void) => done(deleted.object),
  };
  let isHeld = true;
  const copies = new WatchedReplicas({
    copies: { get: () => (isHeld ? copy : undefined), isComplete: () => isHeld },
    peers: { answer: () => {}, maxBytes: 100_000 },
    places: { nodeId: 'n1', isReplica: () => isHeld, shardOf: () => shardId },
  } as unknown as WatchedReplicasParts);
  const asked = { keys: { bucketId: key.bucketId, prefix: key.key, isExact: true }, shards, after: undefined };
  const found = await copies.find(asked, async () => {
    isHeld = false;
  });
  t.deepEqual([found.keys, found.shards], [[], []]);
});

test('a listing that moves to a lagging replica lowers its token before it sends a key', async (t) => {
  await initHash();
  const clock = new VirtualClock();
  const ask = (since: string | undefined, dots: number, last: Buffer | undefined) => {
    const seen = new Map([[1, dots]]);
    const find = async () => ({ keys: Array(maxRecordsAPage).fill(deleted), shards: [{ shardId, seen }], last });
    const copies = { arcs: { shards: [shardId], foundingCount: 1 }, find, wallMs: () => 0 } as never;
    const query = {
      bucket: { id: 1, merging: { kind: 'siblings' } } as never,
      selection: { prefix: Buffer.alloc(0), isExact: false },
      since,
      timeoutMs: 1000,
      isFresh: false,
      events: pagesOf(10).begin(),
      turns: new ReadAdmission(new ReadQueues(clock), 1000),
    };
    return new LeaderlessRequest({ clock, selectionNumber: 1, listener: new Listener(clock), copies }, query).answer();
  };
  const lowered = await ask((await ask(undefined, 2, deleted.key)).since, 1, undefined);
  t.is(lowered.since, (await ask(undefined, 1, deleted.key)).since);
  t.true((await ask(lowered.since, 1, undefined)).isCaughtUp);
});
