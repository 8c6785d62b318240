/** Goal: a bucket with a quota behaves as docs/buckets.md says. Method: simulated scenarios with one shard. */
import test from '#ava';
import { isRingraftError, shardId } from '../../../../src/base/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { type BucketUse, KeyChange } from '../../../../src/protocol/wire/index.js';
import { listOf } from '../../../support/list-of.js';
import { createBucket } from '../../workloads/quota-load.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const options = { shards: 1, seeds: [1] };
const shard = shardId(1);
/** 100 bytes together with a one-letter key. */
const value = 'x'.repeat(99);

async function put(s: ClusterScenario, bucket: string, keys: string): Promise<void> {
  for (const key of keys) await s.wait(s.client.raw.put(bucket, key, value));
}

function keysOf(s: ClusterScenario, bucket: string): Promise<string> {
  const all = async (): Promise<string> => {
    let keys = '';
    for await (const { key } of s.client.raw.scan(bucket)) keys += String(key);
    return keys;
  };
  return s.wait(all());
}

const outcomeOf = (s: ClusterScenario, write: Promise<unknown>): Promise<string> =>
  s.wait(
    write.then(
      () => 'done',
      (error: unknown) => (isRingraftError(error) ? `${error.code}, happened: ${error.happened}` : String(error)),
    ),
  );

const full = 'BUCKET_FULL, happened: no';
const leaderOf = (s: ClusterScenario): SimNode => s.cluster.leaderOf(shard) as SimNode;
const useOf = (s: ClusterScenario): BucketUse | undefined => s.cluster.leaderOf(shard)?.host?.status.buckets?.[0];

test(
  'each eviction policy picks its own victim, and watchers see a deletion',
  clusterScenario(options, async (t, s) => {
    await s.start();
    for (const [evict, left] of [
      ['fifo', 'bcd'],
      ['lru', 'acd'],
      ['lfu', 'abd'],
    ] as const) {
      const { id } = await createBucket(s, evict, { maxBytes: 300, evict });
      await put(s, evict, 'abc');
      for (const key of 'bbaac') await s.wait(s.client.raw.get(evict, key));
      const revision = leaderOf(s).store?.revisionOf(shard) ?? 0;
      await put(s, evict, 'd');
      t.is(await keysOf(s, evict), left);
      const kinds = listOf(leaderOf(s).store?.changesSince(shard, revision, id))?.map(({ kind }) => kind);
      t.deepEqual(kinds, [KeyChange.Delete, KeyChange.Put]);
      await put(s, evict, 'd');
      t.is(await keysOf(s, evict), left, 'a value that replaces one of its size needs no room');
    }
    t.is(leaderOf(s).host?.status.counters.evictedKeys, 3);
  }),
);

test(
  'without a policy only writes that add bytes are refused, and a repeated write gets its first response',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await createBucket(s, 'quota', { maxBytes: 300 });
    const first = await s.wait(raw.put('quota', 'a', value, { requestId: 'first' }));
    await put(s, 'quota', 'bc');
    t.is(await outcomeOf(s, raw.put('quota', 'd', '')), full);
    t.is(await outcomeOf(s, raw.put('quota', 'a', `${value}x`)), full);
    t.is(await outcomeOf(s, raw.append('quota', 'a', 'x')), full);
    t.is(await outcomeOf(s, raw.incr('quota', 'n', 1)), full);
    const both = raw.transact('quota', {
      do: [
        { op: 'put', key: 'elsewhere', value, bucket: 'default' },
        { op: 'put', key: 'd', value },
      ],
    });
    t.is(await outcomeOf(s, both), full);
    t.is(await s.wait(raw.get('default', 'elsewhere')), undefined);
    t.deepEqual(await s.wait(raw.put('quota', 'a', value, { requestId: 'first' })), first);
    t.is(await outcomeOf(s, raw.put('quota', 'b', 'y'.repeat(99))), 'done');
    t.is(await outcomeOf(s, raw.transact('quota', { do: [{ op: 'put', key: 'b', value }] })), 'done');
    t.is(await outcomeOf(s, raw.delete('quota', 'c')), 'done');
    await put(s, 'quota', 'd');
    t.is(await keysOf(s, 'quota'), 'abd');
    t.like(useOf(s), { bytes: 300, keys: 3, part: 1, fullest: 1 });
  }),
);

test(
  'leased keys are not evicted; writes are refused if they fill the share, or if a value exceeds it',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await createBucket(s, 'pages', { maxBytes: 250, evict: 'lru' });
    t.is(await outcomeOf(s, raw.put('pages', 'a', 'x'.repeat(250))), full);
    await s.wait(raw.grant('pages', '{l}', 60_000));
    for (const key of ['{l}1', '{l}2']) await s.wait(raw.put('pages', key, value, { lease: '{l}' }));
    await put(s, 'pages', 'a');
    await s.until(() => useOf(s)?.keys === 2, 1000, 'what has no room is evicted');
    t.is(await outcomeOf(s, raw.put('pages', 'b', value)), full);
    t.is(await keysOf(s, 'pages'), '{l}1{l}2');
    await s.wait(raw.revoke('pages', '{l}'));
    await put(s, 'pages', 'abc');
    t.is(await keysOf(s, 'pages'), 'bc');
  }),
);

test(
  'after a quota is set on existing data, or the leader changes, the keys written first are evicted',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await createBucket(s, 'pages', {});
    await put(s, 'pages', 'hgfedcba');
    await s.manage({ op: 'configureBucket', name: 'pages', maxBytes: 500, evict: 'auto' });
    await s.until(() => useOf(s)?.bytes === 500, 5000, 'the bucket is within its bound');
    t.is(await keysOf(s, 'pages'), 'abcde');
    leaderOf(s).crash(true);
    await s.until(() => useOf(s)?.part === 1, 10_000, 'another node leads');
    await s.wait(s.client.raw.get('pages', 'e'));
    await put(s, 'pages', 'x');
    await s.until(() => useOf(s)?.bytes === 500, 5000, 'the bucket is within its bound again');
    t.is(await keysOf(s, 'pages'), 'abcex');
    await s.manage({ op: 'configureBucket', name: 'pages', maxBytes: 0 });
    await s.until(() => useOf(s) === undefined, 5000, 'the bound is gone');
    await put(s, 'pages', 'yz');
    t.is(await keysOf(s, 'pages'), 'abcexyz');
  }),
);

test(
  'older versions count against the quota, and are evicted with their key',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await createBucket(s, 'pages', { maxBytes: 600, evict: 'fifo', history: 4 });
    await put(s, 'pages', 'aaaa');
    t.true((useOf(s)?.bytes ?? 0) > 400);
    await put(s, 'pages', 'bb');
    t.is(await keysOf(s, 'pages'), 'b');
    t.is(await s.wait(s.client.raw.history('pages', 'a')), undefined);
  }),
);

const versionsOf = async (s: ClusterScenario, key: string): Promise<number> =>
  (await s.wait(s.client.raw.history('notes', key)))?.versions.length ?? 0;

test(
  'the history of removed keys is dropped, oldest first, only when a write needs its space',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    const { id } = await createBucket(s, 'notes', { maxBytes: 640, history: 3 });
    await put(s, 'notes', 'abcde');
    t.is(await outcomeOf(s, raw.put('notes', 'f', value)), full);
    for (const key of 'cab') await s.wait(raw.delete('notes', key));
    t.is(await outcomeOf(s, raw.put('notes', 'f', 'x'.repeat(450))), full);
    t.is(await versionsOf(s, 'c'), 2, 'a write that would not fit anyway costs no history');
    const revision = leaderOf(s).store?.revisionOf(shard) ?? 0;
    await put(s, 'notes', 'f');
    t.deepEqual([await versionsOf(s, 'c'), await versionsOf(s, 'a'), await versionsOf(s, 'b')], [0, 2, 2]);
    t.is(listOf(leaderOf(s).store?.changesSince(shard, revision, id))?.length, 1, 'watchers hear of the put alone');
    t.like(leaderOf(s).host?.status.counters, { droppedHistories: 1, evictedKeys: 0 });
    await s.wait(raw.delete('notes', 'f'));
    await put(s, 'notes', 'gh');
    leaderOf(s).crash(true);
    await s.until(() => useOf(s)?.part === 1, 10_000, 'another node leads');
    t.is(await outcomeOf(s, raw.transact('notes', { do: [{ op: 'put', key: 'i', value }] })), 'done');
    t.is(await keysOf(s, 'notes'), 'deghi');
    t.is(await outcomeOf(s, raw.put('notes', 'j', value)), full);
  }),
);

test(
  'a full bucket with history accepts writes again, however its keys were removed',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    const keys = ['{l}1', '{l}2', '{l}3'];
    const deleteAll = (bucket: string) => s.wait(raw.deleteMany(bucket, keys));
    const ways: Record<string, (bucket: string) => Promise<unknown>> = {
      expired: () => s.until(() => leaderOf(s).host?.status.counters.expiredReclaimed === 6, 20_000, 'keys expire'),
      deleted: deleteAll,
      purged: (bucket) => s.wait(raw.deleteMany(bucket, keys, { purge: true })),
      revoked: async (bucket) => {
        await s.wait(raw.revoke(bucket, '{l}'));
        await s.until(() => leaderOf(s).store?.leasesOf(shard).keyCount === 0, 5000, 'the keys of the lease go');
      },
      'history-off': async (name) => {
        await deleteAll(name);
        await s.manage({ op: 'configureBucket', name, history: 1 });
      },
      'policy-set': async (name) => {
        await deleteAll(name);
        await s.manage({ op: 'configureBucket', name, evict: 'lru' });
      },
    };
    for (const [bucket, empty] of Object.entries(ways)) {
      await createBucket(s, bucket, { maxBytes: 400, history: 2 });
      if (bucket === 'revoked') await s.wait(raw.grant(bucket, '{l}', 60_000));
      const how = { expired: { ttlMs: 5000 }, revoked: { lease: '{l}' } }[bucket];
      for (const key of keys) await s.wait(raw.put(bucket, key, value, how));
      t.is(await outcomeOf(s, raw.put(bucket, 'a', value)), full, bucket);
      await empty(bucket);
      await put(s, bucket, 'abc');
      t.is(await keysOf(s, bucket), 'abc', bucket);
    }
  }),
);

const twoShards = { ...options, shards: 2 };
const isInFirstShard = (key: string): boolean => ringHash(Buffer.from(key)) < 2 ** 31;

/** Fills half of the first shard's share with the history of `removed`, and starts a transaction that locks `key` there. */
async function lockBesideHistory(s: ClusterScenario) {
  await s.start();
  const { raw } = s.client;
  const second = s.newClient(7);
  await s.wait(second.connect());
  const { id } = await createBucket(s, 'notes', { maxBytes: 2000, history: 2 });
  const keys = [...'abcdefghijklmnop'];
  const [key, removed, unused] = keys.filter(isInFirstShard) as [string, string, string];
  const other = keys.find((name) => !isInFirstShard(name)) as string;
  const lockOf = () =>
    leaderOf(s)
      .store?.transactionsIn(shard)
      .lockOf({ bucketId: id, key: Buffer.from(key) });
  await s.wait(second.raw.put('notes', removed, 'x'.repeat(500)));
  await s.wait(raw.delete('notes', removed));
  const both = raw.transact('notes', { do: [other, key].map((name) => ({ op: 'put', key: name, value })) });
  await s.until(() => lockOf() !== undefined, 1000, 'the transaction has the key');
  return { key, removed, unused, both, second: second.raw };
}

test(
  'a write that follows a commit is measured against the versions that the commit is about to add',
  clusterScenario(twoShards, async (t, s) => {
    const { key, removed, both } = await lockBesideHistory(s);
    // It fits beside the locked value, but not beside that value with the head of its versions.
    const write = s.client.raw.put('notes', key, 'x'.repeat(322));
    t.is(await outcomeOf(s, Promise.all([both, write])), 'done');
    t.is(await versionsOf(s, removed), 0);
  }),
);

test(
  'the history of removed keys is also dropped for a write that waited for a transaction',
  clusterScenario(twoShards, async (t, s) => {
    const { key, removed, unused, both, second } = await lockBesideHistory(s);
    const { network } = s.cluster;
    network.intercept = ({ from }) => from !== s.client.name;
    const write = second.put('notes', key, 'y'.repeat(200));
    await s.wait(second.delete('notes', unused));
    await s.wait(second.put('notes', unused, 'y'.repeat(200)));
    t.is(leaderOf(s).host?.status.counters.droppedHistories, 0);
    network.intercept = () => true;
    t.is(await outcomeOf(s, write), 'done');
    t.is(await versionsOf(s, removed), 0);
    await s.wait(both);
  }),
);

test(
  'a full bucket with history takes a write that leaves its key no larger, so a lower history frees space',
  clusterScenario(options, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await createBucket(s, 'notes', { maxBytes: 520, history: 4 });
    await put(s, 'notes', 'aaaa');
    t.is(await outcomeOf(s, raw.put('notes', 'b', value)), full);
    t.is(await outcomeOf(s, raw.put('notes', 'a', `${value}x`)), full);
    t.is(await outcomeOf(s, raw.put('notes', 'a', value)), 'done');
    await s.manage({ op: 'configureBucket', name: 'notes', history: 2 });
    await s.untilSettled('every node has the new setting');
    t.is(await outcomeOf(s, raw.touch('notes', 'a', 60_000)), 'done');
    await put(s, 'notes', 'bc');
    t.is(await versionsOf(s, 'a'), 2);
  }),
);

test(
  'concurrent writes of the same new key evict only enough for one',
  clusterScenario(options, async (t, s) => {
    await s.start();
    await createBucket(s, 'pages', { maxBytes: 2000, evict: 'fifo' });
    await put(s, 'pages', 'abcdefghijklmnopqrst');
    await s.wait(Promise.all([1, 2, 3, 4].map(() => s.client.raw.put('pages', 'u', value))));
    t.is(await keysOf(s, 'pages'), 'bcdefghijklmnopqrstu');
  }),
);
