/**
 * Goal: a half that release 0.2 split off and moved gets its leaderless keys after the upgrade. That release left them all
 * in the original shard, so a node that mistook the map's level for a later one would look for them in the wrong place.
 * Method: two nodes with one replica of each shard, so that the node of the original shard ends up with nothing of the half.
 */
import t from '#tap';
import type { DirectClient } from '../../src/client/direct/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import { collect } from '../support/collect.js';
import { until } from '../support/until.js';
import { connectPrograms, createBucket } from './features/feature.js';
import { startPresent, startRelease } from './released-cluster.js';
import { releasedBuild, releaseOf } from './releases.js';

const keys = Array.from({ length: 60 }, (_, at) => `key-${10 + at}`);
const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= 2 ** 31;

const scanned = async (client: DirectClient, options = {}): Promise<readonly string[]> =>
  (await collect(client.scan('carts', options))).map(({ key, value }) => `${key} ${String(value).trimEnd()}`);

t.test('a half that release 0.2 moved gets its leaderless keys', async (t) => {
  const build = await releasedBuild(releaseOf('0.2'));
  const cluster = await startRelease(t, build, { nodes: 2, shards: 1, settings: { replication: 1 } });
  const released = await connectPrograms(t, cluster, build);
  await released.kvctl('cluster', 'set', 'rebalance=off');
  await createBucket(released, 'carts', { mode: 'leaderless', merge: 'newest', writeQuorum: 1, readQuorum: 1 });
  // The values are large enough for several pages.
  for (const key of keys) await released.client.put('carts', key, 'old'.padEnd(40_000));
  const [deleted, replaced, removed] = keys.filter(isUpper) as [string, string, string];
  await released.client.delete('carts', deleted);
  await released.kvctl('shard', 'split', '1');
  const home = (await released.client.map()).map.shards[0]?.replicas[0]?.nodeId as string;
  await released.kvctl('shard', 'move', '2', '--from', home, '--to', home === 'n1' ? 'n2' : 'n1', '--wait');
  const before = await scanned(released.client);
  t.equal(before.length, keys.length - 1);
  await released.close();
  await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));

  startPresent(cluster);
  await cluster.untilSettled();
  const client = await cluster.client();
  t.strictSame(await scanned(client), before, 'a scan has every key');
  await until(
    'the half is handed off',
    async () => (await client.admin.nodeStatus(home)).counters.leaderlessCopies === 1,
  );
  t.strictSame(await scanned(client), before, 'also after the handoff');
  const values = await Promise.all(
    keys.map(async (key) => (await client.get('carts', key))?.value.toString().trimEnd()),
  );
  t.strictSame(
    values,
    keys.map((key) => (key === deleted ? undefined : 'old')),
    'each is read, and a deleted key stays deleted',
  );
  await client.put('carts', replaced, 'new');
  await client.delete('carts', removed);
  const after = before.flatMap((line) =>
    line === `${removed} old` ? [] : line === `${replaced} old` ? `${replaced} new` : line,
  );
  t.strictSame(await scanned(client), after, 'writes replace the values of the release');
  t.strictSame(await scanned(client, { reverse: true }), after.toReversed());
  t.equal(await client.count('carts'), after.length);
});
