/**
 * Goal: a bucket with a quota evicts or refuses, through every API, also after a node died. Method: a cluster of real
 * nodes; the output of `kvctl bucket info` is compared with what a scan finds.
 */
import t from '#tap';
import { text } from '../../../src/client/sdk/codecs.js';
import { connect } from '../../../src/client/sdk/index.js';
import type { BucketQuotaUsage } from '../../../src/tools/health/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 3 });
const administrators = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
const applications = await connect({ servers: [cluster.nats.url], timeout: '60s' });
t.teardown(() => Promise.all([administrators.close(), applications.close()]));

const maxBytes = 256 * 1024;
const page = 'x'.repeat(1000);
const pages = administrators.bucket('pages', { codec: text });

/** The bucket's usage once every leader has reported and no shard exceeds its share. */
const usedAtRest = (bucket: string): Promise<BucketQuotaUsage> =>
  until(`bucket ${bucket} is within its bound`, async () => {
    const { used } = JSON.parse(await cluster.output('bucket', 'info', bucket, '-o', 'json')) as {
      used: BucketQuotaUsage;
    };
    return used.part === 1 && used.fullest <= 1 && used;
  });

/** Writes twice the bucket's quota. */
async function overfill(name: string): Promise<void> {
  for (let round = 0; round < 5; round++) {
    await pages.putMany(Array.from({ length: 100 }, (_, at) => [`${name}/${round}/${at}`, page] as const));
  }
}

async function scannedBytes(): Promise<number> {
  let bytes = 0;
  for await (const { key, value } of pages.scan()) bytes += key.length + value.length;
  return bytes;
}

t.test('a full bucket evicts, and notifies its watchers', async (t) => {
  await cluster.output('bucket', 'create', 'pages', '--max-bytes', '256KiB', '--evict');
  await pages.put('cold', page);
  const changes = pages.watch({ prefix: 'cold' });
  for await (const { type } of changes) if (type === 'caughtUp') break;
  await overfill('first');
  const used = await usedAtRest('pages');
  t.ok(used.bytes <= maxBytes && used.bytes > 0.7 * maxBytes, `${used.bytes} bytes in ${used.keys} keys`);
  t.equal(await scannedBytes(), used.bytes);
  t.equal(await pages.get('cold'), undefined);
  for await (const event of pages.watch({ prefix: 'cold', since: changes.since })) {
    t.match(event, { type: 'delete', key: 'cold' });
    break;
  }
  t.match(await cluster.output('bucket', 'info', 'pages'), /evict +s3fifo\n(.*\n)*used +.* keys/);
});

t.test('the quota holds after a node died and came back, and the replicas are equal', async (t) => {
  await cluster.signal('n1', 'SIGKILL');
  await overfill('second');
  cluster.startNode('n1');
  // The manager may have given its shards to other nodes meanwhile.
  const client = await cluster.client();
  await until('n1 leads a shard', () => client.admin.transferLeader(1, 'n1', 3000).then(() => true));
  await overfill('third');
  await cluster.output('node', 'ready', '--wait-timeout', '5m');
  const used = await usedAtRest('pages');
  t.ok(used.bytes <= maxBytes && used.bytes > 0.7 * maxBytes, `${used.bytes} bytes in ${used.keys} keys`);
  t.equal(await scannedBytes(), used.bytes);
  t.match(await cluster.kvctl(['shard', 'check']), { code: 0 });
});

t.test('without an eviction policy every API refuses writes that add data, and accepts deletes', async (t) => {
  await cluster.output('bucket', 'create', 'quota', '--max-bytes', '4500');
  const [direct, asked] = [administrators, applications].map((store) => store.bucket('quota', { codec: text }));
  await cluster.output('put', '-b', 'quota', '{a}1', page);
  for (const quota of [direct, asked]) {
    await t.rejects(async () => quota?.put('{a}2', page), { code: 'BUCKET_FULL', happened: 'no' });
  }
  const refused = await cluster.kvctl(['put', '-b', 'quota', '{a}2', page]);
  t.match(refused, { code: 1, stderr: /BUCKET_FULL: nothing was written: the bucket is full/ });
  await asked?.delete('{a}1');
  await asked?.put('{a}2', page);
  t.match(await usedAtRest('quota'), { bytes: 1004, keys: 1 });
  const leaderless = await cluster.kvctl(['bucket', 'create', 'likes', '--mode', 'leaderless', '--max-bytes', '1MiB']);
  t.match(leaderless, { code: 2, stderr: /maxBytes .* leaderless/ });
  const unknown = await cluster.kvctl(['bucket', 'config', 'quota', '--evict', 'mru']);
  t.match(unknown, { code: 2, stderr: /--evict .* lru, lfu, fifo/ });
});
