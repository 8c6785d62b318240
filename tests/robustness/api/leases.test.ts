/** Goal: a key stays on its lease, or is left out and counted, where leases meet a TTL, watches, exports, edits and restores. */
import { join } from 'node:path';
import t from '#tap';
import { connect } from '../../../src/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { nodes: 1, shards: 2, inProcess: true });
const client = await cluster.client();
const store = await connect({ servers: cluster.nats.url, cluster: 'test', timeout: '30s' });
t.teardown(() => store.close());
const bus = await connectNats({ servers: [cluster.nats.url], name: 'watcher' }, ['client']);
t.teardown(() => bus.close());
const backups = join(cluster.directory, 'backups');
const [lease, address, hourMs] = ['{mail}/worker', '{mail}/address', 3_600_000];

async function kvctl(...args: string[]): Promise<{ out: string; err: string }> {
  const { code, stdout, stderr } = await cluster.kvctl(args);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stderr}`);
  return { out: String(stdout), err: String(stderr) };
}

/** A bucket with one leased key and one plain key. */
async function filled(bucket: string, settings = {}): Promise<void> {
  await store.admin.createBucket(bucket, settings);
  await client.grant(bucket, lease, hourMs);
  await client.put(bucket, address, '10.0.0.7', { lease });
  await client.put(bucket, 'plain', 'x');
}

const keysOn = async (bucket: string) => (await client.lease(bucket, lease))?.keys.map(String);

t.test("a bucket's TTL ends plain keys and no leased one; a put's own TTL still counts", async (t) => {
  await filled('sessions', { ttl: '1s' });
  await client.put('sessions', '{mail}/short', 'x', { lease, ttlMs: 1000 });
  await until('both keys with a TTL are gone', async () => (await client.count('sessions', {})) <= 1);
  t.equal((await client.get('sessions', address))?.value.toString(), '10.0.0.7');
});

t.test('a watch says which keys are leased, in its first read and in changes', async (t) => {
  await filled('watched');
  const watch = async (fields: object) => {
    const replyTo = bus.newInbox();
    const { payload } = await new Promise<{ payload: Buffer }>((resolve) => {
      bus.subscribe('client', replyTo, resolve);
      bus.publish('client', 'kv.watch.watched', Buffer.from(JSON.stringify({ ...fields, fresh: true })), { replyTo });
    });
    const { events, since } = JSON.parse(String(payload)) as {
      events: { key: string; leased?: true }[];
      since: string;
    };
    return { since, leased: Object.fromEntries(events.map(({ key, leased = false }) => [key, leased])) };
  };
  const first = await watch({});
  t.strictSame(first.leased, { [address]: true, plain: false });
  t.strictSame((await watch({ prefix: address, exact: true })).leased, { [address]: true });
  await client.put('watched', address, 'released');
  await client.put('watched', '{mail}/large', 'x'.repeat(100_000), { lease });
  t.strictSame((await watch({ since: first.since })).leased, { [address]: false, '{mail}/large': true });
});

t.test('an export leaves leased keys out', async (t) => {
  await filled('exported');
  const { out, err } = await kvctl('export', '-b', 'exported');
  t.notMatch(out, address);
  t.match(err, /exported 1 key\nskipped 1 key .* lease/);
});

t.test('leases across restores', async (t) => {
  await filled('jobs', { ttl: '1h' });
  await client.put('jobs', '{mail}/own', 'x', { lease, ttlMs: hourMs });
  await client.incr('jobs', 'runs', 1, { requestId: 'first' });
  await kvctl('backup', 'create', backups);
  const both = [address, '{mail}/own'];

  await kvctl('backup', 'restore', backups, 'jobs', '--as', 'copy');
  await cluster.signal('n1', 'SIGTERM');
  cluster.startNode('n1');
  await cluster.untilLed();
  t.strictSame([await keysOn('jobs'), await keysOn('copy')], [both, both], 'a copy and its original keep their leases');
  t.ok((await client.get('copy', '{mail}/own'))?.expiresAtMs, "and a put's own TTL");
  const reuse = (bucket: string) => client.put(bucket, 'runs', '7', { requestId: 'first' });
  await t.rejects(reuse('jobs'), { message: /another kind of write/ }, 'the original remembers its request ids');
  await t.resolves(reuse('copy'), 'and a backup has none');

  const { out } = await kvctl('backup', 'restore', backups, 'jobs', '--prefix', '{mail}/');
  t.match(out, 'jobs: 0 keys; skipped 2 leased keys');

  // A holder that is paused, and so does not notice the restore.
  const place = '{report}/lock/1f';
  await client.grant('jobs', place, hourMs);
  const { revision: fencing } = await client.put('jobs', place, '{}', { lease: place });
  await kvctl('backup', 'restore', backups, 'jobs', '--replace');
  await (await store.bucket('jobs').lock('other', { wait: '30s' })).release();
  const second = await cluster.kvctl(['lock', '-b', 'jobs', 'report', '--wait', '1s', '--', 'true']);
  t.equal(second.code, 6, 'a held lock stays held');
  t.match(String(second.stderr), `was replaced while lease ${place} was held`);
  await kvctl('lease', 'revoke', '-b', 'jobs', place);
  const next = await store.bucket('jobs').lock('report', { wait: '30s' });
  t.ok(next.fencing > fencing, 'and passes on with a greater fencing number');
  await next.release();
});
