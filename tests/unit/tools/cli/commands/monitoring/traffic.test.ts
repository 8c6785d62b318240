import test from '#ava';
import { nodeId } from '../../../../../../src/base/index.js';
import { aClusterMap } from '../../../../../support/builders/maps.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';
import { aMap } from '../../../../node/cluster/fake-system.js';

const nodes = ['n1', 'n2', 'n3'].map(nodeId);
const clientOf = () => {
  const client = new FakeClient();
  client.clusterMap = { map: aClusterMap(nodes, []), leaders: [] };
  return client;
};
const key = (text: string, readsPerSecond: number, writesPerSecond: number) => ({
  bucketId: 1,
  shardId: 1,
  key: Buffer.from(text).toString('base64'),
  readsPerSecond,
  writesPerSecond,
});

test('hot combines the keys of all nodes, and gives advice when one stands out', async (t) => {
  const client = clientOf();
  client.trafficOf = (node) => ({
    seconds: 30,
    keys: [key('news', 900, 0), ...(node === 'n1' ? [key('{u1}/a', 0, 400), key('{u1}/b', 0, 500)] : [])],
    tags: node === 'n1' ? [key('u1', 0, 900)] : [],
    shards: [{ shardId: 1, readsPerSecond: 1000, writesPerSecond: node === 'n1' ? 2000 : 0 }],
    slow: [],
  });
  const { out, code } = await kvctl(['hot'], { client });
  const text = out.toString();
  t.is(code, 0);
  t.regex(text, /^KEY +BUCKET +READS\/S +WRITES\/S\nnews +default +2,700 +0\n\{u1\}\/b +default +0 +500\n/);
  t.regex(text, /SHARD +READS\/S +WRITES\/S\n1 +3,000 +2,000\n/);
  t.regex(text, /news has 90 ?% of all reads\. Read it at consistency level one/);
  t.regex(text, /\{u1\}\/b has 25 ?% of all writes/);
  t.notRegex(text, /more hash tags/);
});

test('hot and slow list only keys of existing buckets', async (t) => {
  const client = clientOf();
  const keys = [key('anna', 0, 200), { ...key('gate', 0, 900), bucketId: 65_535 }];
  const slow = keys.map(({ key, bucketId }) => ({ key, bucketId, atMs: 0, kind: 2, shardId: 1, tookMs: 9 }));
  const shards = [{ shardId: 1, readsPerSecond: 0, writesPerSecond: 1100 }];
  client.trafficOf = () => ({ seconds: 30, keys, tags: keys, shards, slow });
  for (const command of ['hot', 'slow']) {
    const text = (await kvctl([command], { client })).out.toString();
    t.regex(text, /anna +default/);
    t.notRegex(text, /gate|65535/);
  }
});

test('hot reports shards even when the load on keys is uniform', async (t) => {
  const client = clientOf();
  const shards = [{ shardId: 1, readsPerSecond: 0, writesPerSecond: 100 }];
  client.trafficOf = () => ({ seconds: 30, keys: [], tags: [], shards, slow: [] });
  t.regex((await kvctl(['hot'], { client })).out.toString(), /^no hot keys\n\nSHARD .*\n1 +0 +300\n$/);
});

test('hot: a split is advised for a busy shard, unless one key or tag has most of it', async (t) => {
  const client = clientOf();
  client.clusterMap = { map: aMap(16, nodes), leaders: [] };
  const writesOf = (shardId: number): number => (shardId <= 3 ? 3000 : 100);
  const shards = Array.from({ length: 16 }, (_, at) => ({
    shardId: at + 1,
    readsPerSecond: 0,
    writesPerSecond: writesOf(at + 1),
  }));
  const keys = [{ ...key('{a}/counter', 0, 2800), shardId: 1 }];
  const tags = [
    { ...key('a', 0, 2800), shardId: 1 },
    { ...key('tenant', 0, 2900), shardId: 2 },
  ];
  const idle = { seconds: 30, keys: [], tags: [], shards: [], slow: [] };
  client.trafficOf = (node) => (node === 'n1' ? { ...idle, keys, tags, shards } : idle);
  const { advice } = JSON.parse((await kvctl(['hot', '-o', 'json'], { client })).out.toString());
  t.is(advice.length, 3);
  t.regex(advice[0], /^\{a\}\/counter has 27 % of all writes.*splitting the shard does not help$/);
  t.regex(advice[1], /^keys with \{tenant\} have 28 %.*splitting the shard does not help$/);
  t.regex(advice[2], /^shard 3 has 29 %.*`kvctl shard split 3`.*autoSplit=on/);
});

test('slow lists the slowest first, with what they waited for', async (t) => {
  const client = clientOf();
  const one = { atMs: 1_790_000_000_000, bucketId: 1, key: Buffer.from('a').toString('base64'), shardId: 3 };
  client.trafficOf = (node) => {
    const steps = { queuedMs: 40, loggedMs: 10, majorityMs: 450 };
    const slow = node === 'n1' ? [{ ...one, kind: 2, tookMs: 500, steps }] : [{ ...one, kind: 1, tookMs: 700 }];
    return { seconds: 30, keys: [], tags: [], shards: [], slow };
  };
  const { out } = await kvctl(['slow', '-o', 'json'], { client });
  const { slow } = JSON.parse(out.toString());
  t.deepEqual(
    slow.map(({ tookMs }: { tookMs: number }) => tookMs),
    [700, 700, 500],
  );
  const table = (await kvctl(['slow', '--limit', '3'], { client })).out.toString();
  t.regex(table, /^ +TOOK +WHEN +WHAT +KEY +BUCKET +SHARD +NODE +WHERE THE TIME WENT\n/);
  t.regex(table, /500 ms .* n1 +40 ms waiting for the log, 450 ms replicating$/m);
});
