/** Goal: a page of a leaderless watch has a budget too. Method: in-memory replicas that hold only deleted keys. */
import test from '#ava';
import type { BucketId, NodeId, ShardId } from '../../../../../src/base/index.js';
import type { WatchReadResult } from '../../../../../src/node/leaderless/index.js';
import { WatchedReplicas } from '../../../../../src/node/leaderless/watching/watched-replicas.js';
import { KeyChangeListener } from '../../../../../src/node/watch/leaderless/key-change-listener.js';
import { LeaderlessRequest } from '../../../../../src/node/watch/leaderless/leaderless-request.js';
import { allKeysSelection } from '../../../../../src/node/watch/ordered/version-requests.js';
import { maxRecordsPerPage, ReadAdmission, ReadQueues } from '../../../../../src/node/watch/read-admission.js';
import { Waiters } from '../../../../../src/node/watch/waiters.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { pageFormatOf } from '../../../../simulation/workloads/watch-load.js';
import { fakeLeaderlessContext } from '../../../../support/fakes/contexts.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const shardId = 1 as ShardId;
const shards = [{ shardId, seen: new Map(), needsFullListing: false }];
const deleted = { key: Buffer.from('k'), object: { entries: [], context: new Map() } };

test('a backfill through deleted keys ends its page at the budget, and the next page goes on from there', async (t) => {
  await initHash();
  const clock = new VirtualClock();
  const pagesRead: number[] = [];
  const read = async ({ after }: { readonly after: Buffer | undefined }): Promise<WatchReadResult> => {
    if (after === undefined) return { keys: [], shards, resumeAfter: undefined };
    const page = Number(after.toString()) + 1;
    pagesRead.push(page);
    return { keys: Array(1000).fill(deleted), shards, resumeAfter: page < 30 ? Buffer.from(`${page}`) : undefined };
  };
  const sendRequest = (since: string | undefined) =>
    new LeaderlessRequest(
      {
        clock,
        selectionNumber: 1,
        listener: new KeyChangeListener(clock, new Waiters(clock, (listener) => listener.notify()), allKeysSelection),
        replicas: {
          arcs: { shardAt: () => shardId, shards: [shardId], foundingCount: 1 },
          read,
          hasCompleteReplica: () => true,
          hasLostDots: async () => false,
          wallMs: () => 0,
        },
      },
      {
        bucket: { id: 1, merging: { kind: 'siblings' } } as never,
        selection: { prefix: Buffer.alloc(0), isExact: false },
        since,
        timeoutMs: 1000,
        isFresh: false,
        events: pageFormatOf(10).newSink(),
        readAdmission: new ReadAdmission(new ReadQueues(clock), 1000),
      },
    ).run();
  const first = await sendRequest(undefined);
  t.deepEqual([first.isCaughtUp, 1000 * pagesRead.length], [false, maxRecordsPerPage]);
  t.true((await sendRequest(first.since)).isCaughtUp);
  t.deepEqual([pagesRead.length, pagesRead.at(-1)], [30, 30]);
});

test('a replica that leaves the node while a request waits for its turn is not read', async (t) => {
  const key = { bucketId: 1 as BucketId, key: Buffer.from('k') };
  const copy = {
    state: { clock: { base: new Map([[1, 1]]) } },
    dotKeyMap: { forEachInMemory: (each: (actor: number, number: number, of: typeof key) => void) => each(1, 1, key) },
    // A removed replica finds no key, or never calls back.
    readObject: (_: unknown, done: (object: unknown) => void) => done(deleted.object),
  };
  let isHeld = true;
  const copies = new WatchedReplicas(
    fakeLeaderlessContext({
      localReplicas: { get: () => (isHeld ? (copy as never) : undefined), isComplete: () => isHeld },
      peers: { registerHandler: () => {}, maxBytes: 100_000 },
      preferenceList: { nodeId: 'n1' as NodeId, isReplica: () => isHeld, shardOf: () => shardId },
    }),
  );
  const asked = { keys: { bucketId: key.bucketId, prefix: key.key, isExact: true }, shards, after: undefined };
  const found = await copies.read(asked, async () => {
    isHeld = false;
  });
  t.deepEqual([found.keys, found.shards], [[], []]);
});

test('a listing that moves to a lagging replica lowers its token before it sends a key', async (t) => {
  await initHash();
  const clock = new VirtualClock();
  const sendRequest = (since: string | undefined, dots: number, resumeAfter: Buffer | undefined) => {
    const seen = new Map([[1, dots]]);
    const read = async () => ({
      keys: Array(maxRecordsPerPage).fill(deleted),
      shards: [{ shardId, seen }],
      resumeAfter,
    });
    const replicas = { arcs: { shards: [shardId], foundingCount: 1 }, read, wallMs: () => 0 } as never;
    const query = {
      bucket: { id: 1, merging: { kind: 'siblings' } } as never,
      selection: { prefix: Buffer.alloc(0), isExact: false },
      since,
      timeoutMs: 1000,
      isFresh: false,
      events: pageFormatOf(10).newSink(),
      readAdmission: new ReadAdmission(new ReadQueues(clock), 1000),
    };
    return new LeaderlessRequest(
      {
        clock,
        selectionNumber: 1,
        listener: new KeyChangeListener(clock, new Waiters(clock, (listener) => listener.notify()), allKeysSelection),
        replicas,
      },
      query,
    ).run();
  };
  const lowered = await sendRequest((await sendRequest(undefined, 2, deleted.key)).since, 1, undefined);
  t.is(lowered.since, (await sendRequest(undefined, 1, deleted.key)).since);
  t.true((await sendRequest(lowered.since, 1, undefined)).isCaughtUp);
});
