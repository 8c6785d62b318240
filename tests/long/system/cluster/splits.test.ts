/**
 * Goal: shard splits on a real cluster under load are invisible to released and current clients, plain requests, kvctl,
 * running scans and watches, and backups.
 * Method: the load and the stored data of `tests/upgrade`, on nodes of this build.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from '#tap';
import { TestCluster } from '../../../support/cluster.js';
import { clientDoor, connectTo, kvctlDoor, requestDoor } from '../../../upgrade/doors.js';
import { UpgradeLoad } from '../../../upgrade/load.js';
import { lastRelease, presentBuild, releasedBuild } from '../../../upgrade/releases.js';
import { bootstrapBuckets, storeData, storedDataDifferences } from '../../../upgrade/stored-data.js';

const patient = ['--timeout', '60s'];
const keys = Array.from({ length: 5000 }, (_, at) => `key-${String(at).padStart(4, '0')}`);

t.test('two shards become twelve under load', async (t) => {
  const [released, present] = [await releasedBuild(lastRelease), await presentBuild()];
  const cluster = await TestCluster.start({ shards: 2, settings: { buckets: bootstrapBuckets } });
  t.teardown(() => cluster.stop());
  const kvctl = (...args: string[]): Promise<string> => cluster.output(...args, ...patient);
  const exported = async (bucket: string): Promise<string> =>
    (await kvctl('export', '-b', bucket)).split('\n').sort().join('\n');
  const { url } = cluster.nats;
  const [old, client] = [await connectTo(url, released), await connectTo(url, present)];
  t.teardown(() => Promise.all([old.close(), client.close()]));
  await kvctl('bucket', 'create', 'many');
  await kvctl('bucket', 'create', 'carts', '--mode', 'leaderless');
  const stored = await storeData(old);
  await client.putMany(
    'many',
    keys.map((key) => [key, key] as const),
  );
  await client.putMany(
    'carts',
    keys.slice(0, 50).map((key) => [key, key] as const),
  );
  const backups = join(cluster.directory, 'backups');
  await kvctl('backup', 'create', backups);
  const scan = old.scan('many', { keysOnly: true })[Symbol.asyncIterator]();
  const scanned = [String((await scan.next()).value.key)];

  const apis = [await clientDoor(url, released), await clientDoor(url, present), await requestDoor(url)];
  const load = new UpgradeLoad([...apis, kvctlDoor(cluster, released)]);
  t.teardown(() => load.close());
  load.start();
  t.match(
    await load.runStep('a shard is split', () => kvctl('shard', 'split', '1')),
    /^shard 1 .* 00000000-3fffffff, shard 3 .* 40000000-7fffffff\n$/,
  );
  // The released client learns of the split in the midst of its scan.
  while ((await old.map()).map.shards.length < 3) await sleep(50);
  for await (const { key } of { [Symbol.asyncIterator]: () => scan }) scanned.push(String(key));
  t.strictSame(scanned, keys, 'a scan of the released client has every key once');
  await client.delete('many', 'key-0007');
  t.equal(
    await load.runStep('the shards grow', () => kvctl('cluster', 'grow-shards', '12')),
    'the cluster has 12 shards; it had 3\n',
  );
  cluster.markAsJoining('n4', 'z4');
  await load.runStep('a node joins, and gets halves', async () => {
    cluster.startNode('n4');
    await cluster.untilLed(({ map }) => map.nodes.length === 4);
    await kvctl('node', 'drain', 'n1', '--wait');
  });
  await load.stop();
  t.comment(`${load.operations} operations; the slowest, in ms: ${JSON.stringify(Object.fromEntries(load.slowestMs))}`);
  t.strictSame(load.failures, [], 'no operation failed');

  for (const id of ['n2', 'n3', 'n4']) {
    await cluster.signal(id, 'SIGKILL');
    cluster.startNode(id);
  }
  await kvctl('node', 'ready', 'n2', 'n3', 'n4', '--wait-timeout', '5m');
  const reader = await clientDoor(url, released);
  t.teardown(() => reader.close());
  t.strictSame(await load.verify(reader), [], 'nothing written meanwhile is lost or there twice');
  t.strictSame(await storedDataDifferences(old, stored), [], 'the client that was there before sees what was stored');
  t.equal(String((await client.get('carts', 'key-0049'))?.value), 'key-0049');
  t.match(await kvctl('shard', 'check'), /every shard match\n$/);
  t.equal(await client.count('carts'), 50);

  await kvctl('backup', 'create', backups);
  await kvctl('backup', 'restore', backups, 'many', '--as', 'again');
  t.equal(await client.count('again'), keys.length - 1);
  t.equal(await exported('again'), await exported('many'), 'a backup after the splits has what there is');
});
