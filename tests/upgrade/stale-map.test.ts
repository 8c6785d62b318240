/**
 * Goal: the last release's client scans every key of a leaderless bucket, although its map is from before a split.
 * Method: one replica of each shard, and the upper half moves to the other node. Clients that have been idle since before
 * the split then scan, and one continues a scan. The requests that they send show that their maps are stale.
 */
import { connect } from 'nats';
import t from '#tap';
import type { DirectClient } from '../../src/client/direct/index.js';
import { decodeScanRequest } from '../../src/protocol/wire/index.js';
import { readyCluster } from '../support/cluster.js';
import { collect } from '../support/collect.js';
import { until } from '../support/until.js';
import { connectTo } from './doors.js';
import { lastRelease, releasedBuild } from './releases.js';

const keys = Array.from({ length: 100 }, (_, at) => `key-${100 + at}`);
const keysOf = (items: readonly { readonly key: Buffer }[]) => items.map(({ key }) => String(key));

t.test(`the client of release ${lastRelease.version} scans a leaderless bucket with a stale map`, async (t) => {
  const build = await releasedBuild(lastRelease);
  const cluster = await readyCluster(t, { nodes: 2, shards: 1, settings: { replication: 1 }, inProcess: true });
  await cluster.output('cluster', 'set', 'rebalance=off');
  await cluster.output('bucket', 'create', 'carts', '--kind=leaderless', '--merge=newest');
  const writer = await cluster.client();
  // The values are large enough for several pages.
  for (const key of keys) await writer.put('carts', key, key.padEnd(40_000));
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const shardCounts: number[] = [];
  nats.subscribe('_kv.test.scan.*', {
    callback: (_, { data }) => void shardCounts.push(decodeScanRequest(Buffer.from(data)).shardCount ?? 0),
  });
  async function connectClient(): Promise<DirectClient> {
    const client = await connectTo(cluster.nats.url, build);
    t.teardown(() => client.close());
    await client.get('carts', 'key-100');
    return client;
  }
  const [early, forward, backward, counting, paused] = await Promise.all([
    connectClient(),
    connectClient(),
    connectClient(),
    connectClient(),
    connectClient(),
  ]);
  const pausedScan = paused.scan('carts')[Symbol.asyncIterator]();
  const firstItem = (await pausedScan.next()).value;
  async function checkStale(title: string, read: () => Promise<unknown>, expected: unknown): Promise<void> {
    await nats.flush();
    shardCounts.length = 0;
    t.strictSame(await read(), expected, title);
    await nats.flush();
    t.equal(shardCounts[0], 1, 'its first request knew only one shard');
  }

  await cluster.output('shard', 'split', '1');
  await checkStale('a scan with both halves on one node', async () => keysOf(await collect(early.scan('carts'))), keys);
  const home = (await writer.map()).map.shards[0]?.replicas[0]?.nodeId as string;
  await cluster.output('shard', 'move', '2', '--from', home, '--to', home === 'n1' ? 'n2' : 'n1', '--wait');
  await until(
    'the half is handed off',
    async () => (await writer.admin.nodeStatus(home)).counters.leaderlessCopies === 1,
  );
  await checkStale('a scan after the move', async () => keysOf(await collect(forward.scan('carts'))), keys);
  const scanBackward = async () => keysOf(await collect(backward.scan('carts', { reverse: true })));
  await checkStale('a scan in reverse', scanBackward, keys.toReversed());
  await checkStale('a count', () => counting.count('carts'), keys.length);
  const resume = async () => keysOf([firstItem, ...(await collect({ [Symbol.asyncIterator]: () => pausedScan }))]);
  await checkStale('a scan that began before the split', resume, keys);
});
