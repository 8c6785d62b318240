/**
 * Goal: a value of 1 MiB passes through every API and every way of copying data, with the `max_payload` that kvctl
 * configures. Method: a real cluster, a second one as the target of restores and mirrors, and values that do not compress.
 */

import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectNats } from 'nats';
import t from '#tap';
import { maxPayloadConfig } from '../../../src/base/index.js';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { bytes, connect } from '../../../src/client/sdk/index.js';
import type { TestCluster } from '../../support/cluster.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { digestOf, largeBuckets, largeValue, mebibyte } from '../../support/real-cluster/large-values.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const timeoutMs = 60_000;
const cluster = await readyCluster(t, {
  inProcess: true,
  shards: 2,
  timeoutMs,
  natsConfig: `${maxPayloadConfig}leafnodes { ${leafListen} }`,
  settings: ({ leafAddress }) => ({
    jetstreamDefault: true,
    jetstreamManagesBuckets: true,
    buckets: largeBuckets,
    jetstreamLeafServers: [`nats://${leafAddress}`],
  }),
});
const client = await cluster.client();
const nats = await connectNats({ servers: cluster.nats.url });
const store = await connect({ servers: cluster.nats.url, timeout: timeoutMs });
t.teardown(async () => {
  await store.close();
  await nats.close();
});
const js = nats.jetstream({ timeout: timeoutMs });
const sendRequest = (subject: string, body: string | Buffer = '') =>
  nats.request(subject, body, { timeout: timeoutMs });
const [first, second] = [largeValue(), largeValue()];
const [one, two] = [digestOf(first), digestOf(second)];
const names = ['sharded', 'ordered'];

async function contentOf(on: TestCluster, bucket: string): Promise<readonly string[]> {
  const found: string[] = [];
  for await (const { key, value } of (await on.client()).scan(bucket)) found.push(`${key} ${digestOf(value)}`);
  return found;
}

for (const name of names) {
  t.test(`${name}: the NATS API`, async (t) => {
    await succeeded(sendRequest(`kv.put.${name}.api`, first));
    t.equal(digestOf((await sendRequest(`kv.get.${name}.api`)).data), one);
    await succeeded(sendRequest(`kv.put.${name}`, JSON.stringify({ key: 'api', valueB64: second.toString('base64') })));
    type Shown = { readonly valueB64: string };
    type Response = Shown & Record<'items' | 'events' | 'versions', Shown[]>;
    const json = async (operation: string, body: object) =>
      (await sendRequest(`kv.${operation}.${name}`, JSON.stringify(body))).json<Response>();
    const shown = [
      await json('get', { key: 'api' }),
      ...(await json('scan', { prefix: 'api' })).items,
      ...(await json('watch', { prefix: 'api' })).events,
      ...(await json('history', { key: 'api' })).versions,
    ];
    t.same(
      shown.map(({ valueB64 }) => digestOf(Buffer.from(valueB64, 'base64'))),
      [two, two, two, two],
    );
    const refused = await sendRequest(`kv.put.${name}.api`, largeValue(mebibyte + 1));
    t.match(refused.json<{ error: object }>().error, {
      code: 'TOO_LARGE',
      message: /most 1048576 bytes$/,
      happened: 'no',
    });
    await succeeded(sendRequest(`kv.del.${name}.api`));
  });

  t.test(`${name}: the TypeScript client`, async (t) => {
    const bucket = store.bucket(name, { codec: bytes });
    await bucket.put('sdk', first);
    t.equal(digestOf((await bucket.get('sdk'))?.value), one);
    const seen: string[] = [];
    for await (const event of bucket.watch({ prefix: 'sdk' })) {
      if (event.type !== 'put') continue;
      if (seen.push(digestOf(event.value)) === 2) break;
      await bucket.put('sdk', second);
    }
    t.same(seen, [one, two]);
    await store.transact(async (transaction) => {
      transaction.put(bucket, 'sdk2', (await transaction.get(bucket, 'sdk')) as Buffer);
    });
    const scanned: string[] = [];
    for await (const { value } of bucket.scan({ prefix: 'sdk' })) scanned.push(digestOf(value));
    t.same(scanned, [two, two]);
    t.equal(digestOf((await client.getdel(name, 'sdk2'))?.value), two);
    await client.put(name, 'sdk', first.subarray(0, 1000));
    await client.append(name, 'sdk', first.subarray(1000));
    await t.rejects(client.append(name, 'sdk', 'x'), { code: 'TOO_LARGE', happened: 'no' });
    t.equal(digestOf((await bucket.get('sdk'))?.value), one);
  });

  const openers = {
    JetStream: () => js.views.kv(name, { bindOnly: true }),
    'ringraft/kv': () => new Kvm(nats).open(name),
  };
  for (const [api, open] of Object.entries(openers)) {
    t.test(`${name}: ${api}`, async (t) => {
      await until('every node delivers', () =>
        cluster.nodeIds.every((id) => cluster.logOf(id).includes(logLines.consumersServed)),
      );
      const kv = await open();
      const history = async () =>
        (await collect<{ value: Uint8Array }>(kv.history({ key: 'kv' }))).map(({ value }) => digestOf(value));
      await kv.put('kv', 'small');
      await kv.put('kv', first);
      t.equal(digestOf((await kv.get('kv'))?.value), one);
      t.same(await history(), [one], 'a large value displaces the history');
      const seen: string[] = [];
      for await (const { value } of await kv.watch({ key: 'kv' })) {
        if (seen.push(digestOf(value)) === 2) break;
        await kv.put('kv', second);
      }
      t.same(seen, [one, two]);
      await kv.put('kv', 'small');
      t.same(await history(), [digestOf(Buffer.from('small'))], 'and is not kept as an older version');
    });
  }

  t.test(`${name}: kvctl`, async (t) => {
    t.equal((await cluster.kvctl(['put', '-b', name, 'cli'], { input: second })).stderr, '');
    t.equal(digestOf((await cluster.kvctl(['get', '-b', name, 'cli', '-o', 'raw'])).stdout), two);
  });
}

t.test('a JetStream client sets max_value_size up to 1 MiB', async (t) => {
  const kv = await js.views.kv('made', { maxValueSize: mebibyte });
  t.equal((await kv.status()).maxValueSize, mebibyte);
  const revision = await kv.put('k', first);
  t.equal(digestOf((await kv.get('k', { revision }))?.value), one);
  await kv.destroy();
  await t.rejects(js.views.kv('larger', { maxValueSize: mebibyte + 1 }), { message: /up to 1048576/ });
});

const leaderlessPayloadBytes = 4_195_456;

t.test('a leaderless bucket names the max_payload that it needs', async (t) => {
  const message = new RegExp(`max_payload of ${leaderlessPayloadBytes} `);
  await t.rejects(client.put('leaderless', 'k', first), { code: 'TOO_LARGE', happened: 'no', message });
});

t.test('backups, exports and mirrors carry the values to another cluster', async (t) => {
  const target = await readyCluster(t, {
    inProcess: true,
    nodes: 1,
    shards: 3,
    timeoutMs,
    natsConfig: maxPayloadConfig,
    settings: { remotes: { source: { servers: [cluster.nats.url] } } },
  });
  const directory = join(cluster.directory, 'backups');
  await cluster.output('backup', 'create', directory);
  await target.output('backup', 'restore', directory);
  for (const name of names) {
    const content = await contentOf(cluster, name);
    t.same(
      content.filter((line) => line.includes(` ${mebibyte} `)),
      [`cli ${two}`, `sdk ${one}`],
    );
    t.same(await contentOf(target, name), content, `${name} is restored`);
    await target.output('bucket', 'create', `${name}-import`);
    const input = await cluster.output('export', '-b', name);
    t.equal((await target.kvctl(['import', '-b', `${name}-import`, '-'], { input })).code, 0);
    t.same(await contentOf(target, `${name}-import`), content, `${name} is imported`);
    await target.output('mirror', 'create', `${name}-mirror`, '--from', 'source', '--source', name);
    await untilMirror(target, `${name}-mirror`, isFollowing);
    t.same(await contentOf(target, `${name}-mirror`), content, `${name} is mirrored`);
  }
});

t.test('a node without data gets the values in snapshots', async (t) => {
  const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
  const earlier = statuses.flatMap(({ shards }) => shards);
  await cluster.signal('n3', 'SIGTERM');
  rmSync(cluster.dataDirectoryOf('n3'), { recursive: true });
  cluster.startNode('n3');
  await until('n3 has two snapshots', () => cluster.logOf('n3').split('"msg":"installed a snapshot"').length > 2);
  // One of the two may be that of the system shard.
  await until('n3 has caught up in every shard', async () => {
    const { shards } = await client.admin.nodeStatus('n3');
    return earlier.every(({ shardId, commitIndex }) =>
      shards.some((own) => own.shardId === shardId && own.appliedIndex >= commitIndex),
    );
  });
  for (const id of ['n1', 'n2']) await cluster.signal(id, 'SIGKILL');
  for (const name of names)
    t.equal(digestOf((await client.get(name, 'sdk', { consistency: 'one' }))?.value), one, name);
});
