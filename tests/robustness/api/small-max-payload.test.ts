/**
 * Goal: a cluster stays within its NATS server's `max_payload`, however large log entries, pages, batches and snapshots
 * would be, and refuses by name what cannot fit. Method: a server with a limit of 64 KiB, and work that needs more.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { connect as connectNew } from '@nats-io/transport-node';
import { connect } from 'nats';
import t from '#tap';
import { orderedPrefixBytes } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { mapSubject } from '../../../src/protocol/wire/index.js';
import { paddingBuckets } from '../../simulation/world/faults/large-map.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { digestOf, largeBuckets, largeValue } from '../../support/real-cluster/large-values.js';
import { until } from '../../support/until.js';

const maxPayload = 65_536;
/** An object literal with this key would look like a promise. */
const success = 'then';

t.test('a cluster works with a max_payload of 64 KiB', async (t) => {
  const cluster = await readyCluster(t, { shards: 2, inProcess: true, natsConfig: `max_payload: ${maxPayload}` });
  const client = await cluster.client();

  // These writes enter the log together, where they exceed one message.
  const keys = Array.from({ length: 200 }, (_, at) => `k${String(at).padStart(3, '0')}`);
  const value = Buffer.alloc(10_000, 'x');
  await Promise.all(keys.map((key) => client.put('default', key, value)));
  // Enough for both shards that a new member gets a snapshot and not the log.
  const others = ['a', 'b', 'c'].flatMap((prefix) => keys.map((key) => `${prefix}${key}`));
  const batch = await client.batch(
    'default',
    others.map((key) => ({ op: 'put', key, value }) as const),
  );
  t.ok(batch.every(({ ok }) => ok));
  const seen: string[] = [];
  for await (const { key, value: found } of client.scan('default', { prefix: Buffer.from('k') })) {
    if (found.equals(value)) seen.push(key.toString());
  }
  t.same(seen, keys);

  const largest = Buffer.alloc(maxPayload - 200, 'y');
  await client.put('other', 'largest', largest);
  t.ok((await client.get('other', 'largest'))?.value.equals(largest));
  await t.rejects(client.put('other', 'larger', Buffer.alloc(maxPayload)), { code: 'TOO_LARGE' });

  // All data is sent again, as snapshots.
  await cluster.signal('n3', 'SIGTERM');
  rmSync(cluster.dataDirectoryOf('n3'), { recursive: true });
  cluster.startNode('n3');
  await until('n3 has two snapshots', () => cluster.logOf('n3').split('"msg":"installed a snapshot"').length > 2);
  for (const id of cluster.nodeIds) t.ok(cluster.nodeOf(id).isRunning, `${id} runs`);
});

t.test("what an account's max_payload lets in can be read", async (t) => {
  const account = `accounts { STORE { users: [{ user: u, password: p }], limits { max_payload: ${maxPayload} } } }`;
  const natsConfig = `max_payload: 2MB\n${account}\nno_auth_user: u`;
  const cluster = await readyCluster(t, {
    shards: 1,
    inProcess: true,
    natsConfig,
    settings: { buckets: largeBuckets },
  });
  const client = await cluster.client();
  const nats = await connect({ servers: cluster.nats.url });
  const bus = await connectNats({ name: 'test', servers: [cluster.nats.url], connectTimeoutMs: 60_000 }, ['client']);
  const api = connectRequests(bus, { prefix: 'kv', ownsBus: true, timeoutMs: 60_000 });
  t.teardown(async () => {
    await api.close();
    await nats.close();
  });
  const request = async (subject: string, body?: object): Promise<object> =>
    (await nats.request(`kv.${subject}`, body && JSON.stringify(body), { timeout: 60_000 })).json();

  await t.test('JSON has base64 in place of text that is too long when it is escaped', async (t) => {
    const zeros = Buffer.alloc(12_000);
    const found = { valueB64: zeros.toString('base64') };
    const get = { op: 'get', key: 'zeros' };
    for (const { name } of largeBuckets) {
      await client.put(name, 'zeros', zeros);
      t.has(await request(`get.${name}`, { key: 'zeros' }), found, `${name}: get`);
      t.has(await request(`scan.${name}`, {}), { items: [found] }, `${name}: scan`);
      t.has(await request(`watch.${name}`, {}), { events: [found] }, `${name}: watch`);
      t.has(await request(`batch.${name}`, { ops: [get] }), { results: [found] }, `${name}: batch`);
      if (name === 'leaderless') continue;
      t.has(await request(`history.${name}.zeros`), [found], `${name}: history`);
      t.has(await request(`txn.${name}`, { [success]: [get] }), { results: [found] }, `${name}: txn`);
      t.has(await request(`getdel.${name}`, { key: 'zeros' }), found, `${name}: getdel`);
    }
    await client.put('sharded', 'fits', Buffer.alloc(10_000));
    t.has(await request('get.sharded', { key: 'fits' }), { value: '\0'.repeat(10_000) });
  });

  await t.test('appends reach the size of a put, and a get and a scan return that value', async (t) => {
    const key = 'grown.'.padEnd(200, 'k');
    const refusal = { code: 'TOO_LARGE', happened: 'no', message: /max_payload/ };
    for (const [name, prefixBytes] of Object.entries({ sharded: 0, ordered: orderedPrefixBytes })) {
      const limit = maxPayload - 128 - prefixBytes - key.length;
      await t.rejects(client.put(name, key, Buffer.alloc(limit + 1)), refusal, `${name}: put`);
      await client.put(name, 'grown.later', Buffer.alloc(1000));
      for (const length of [40_000, limit - 40_000]) await client.append(name, key, Buffer.alloc(length, 'z'));
      await t.rejects(client.append(name, key, 'z'), refusal, `${name}: append`);
      const append = { op: 'append', key, value: 'z' } as const;
      await t.rejects(client.transact(name, { do: [append] }), { code: 'TOO_LARGE' }, `${name}: transaction`);
      const raw = await nats.request(`kv.get.${name}.${key}`, undefined, { timeout: 60_000 });
      t.equal(raw.data.length, limit, `${name}: raw get`);
      for (const reader of [client, api]) {
        const items = await collect(reader.scan(name, { prefix: Buffer.from('grown.') }));
        t.same(
          items.map(({ value }) => value.length),
          [limit, 1000],
          `${name}: scan`,
        );
      }
      await client.delete(name, key, { purge: true });
    }
  });

  const largest = largeValue(maxPayload - 200);
  await t.test('a value beyond a page of a snapshot is read by its key, unless that has changed', async (t) => {
    const values = { 'page.a': largest, 'page.b': Buffer.from('small'), 'page.c': largest };
    for (const [key, value] of Object.entries(values)) await api.put('sharded', key, value);
    const read = async (changedKey: string): Promise<string[]> => {
      const digests: string[] = [];
      for await (const { value } of api.scan('sharded', { prefix: Buffer.from('page.'), snapshot: true }))
        if (digests.push(digestOf(value)) === 1) await api.put('sharded', changedKey, 'later');
      return digests;
    };
    t.same(await read('page.d'), Object.values(values).map(digestOf));
    await t.rejects(read('page.c'), { code: 'SNAPSHOT_LOST', message: /too large for a scan page/ });
  });

  await t.test('a backup has the keys whose records exceed a message', async (t) => {
    const versions = [largeValue(30_000), largeValue(30_000), largeValue(30_000)];
    for (const version of versions) await client.put('ordered', 'versions', version);
    const backups = join(cluster.directory, 'backups');
    const { code, stderr } = await cluster.kvctl(['backup', 'create', backups]);
    t.equal(code, 0);
    await cluster.output('backup', 'restore', backups, 'sharded', '--as', 'restored');
    t.equal(digestOf((await client.get('restored', 'page.a'))?.value), digestOf(largest));

    const restoreOrdered = ['backup', 'restore', backups, 'ordered', '--as', 'history'];
    const neededPayload = /max_payload of (\d+) on/.exec(stderr)?.[1];
    t.ok(neededPayload, 'the backup warns that this cluster cannot restore it');
    t.match((await cluster.kvctl(restoreOrdered)).stderr, new RegExp(`TOO_LARGE.*max_payload of ${neededPayload} `));
    const natsConfig = `max_payload: ${neededPayload}`;
    const target = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true, natsConfig });
    await target.output(...restoreOrdered);
    const targetClient = await target.client();
    t.equal(digestOf((await targetClient.get('history', 'versions'))?.value), digestOf(versions[2]));
    const again = await target.kvctl(['backup', 'create', join(target.directory, 'backups')]);
    t.notMatch(again.stderr, /max_payload/, 'a cluster that can restore the key does not warn');
  });
});

t.test(
  'a cluster map that is larger than a message is read in parts, and refused to clients that know none',
  async (t) => {
    const cluster = await readyCluster(t, { nodes: 1, shards: 2, inProcess: true, natsConfig: 'max_payload: 32768' });
    const client = await cluster.client(120_000);
    const refusal = { code: 'TOO_LARGE', happened: 'no', message: /513 shards .* 32832/ };
    await t.rejects(client.admin.manage({ op: 'settings', set: { minShards: 513 } }), refusal);
    const commands = paddingBuckets(2 * 32_768);
    for (const command of commands) await client.admin.manage(command);

    const newcomer = await cluster.client(120_000);
    const { map } = await newcomer.map();
    t.ok(JSON.stringify(map).length > 2 * 32_768);
    await newcomer.put('padding7', 'k', 'v');
    t.equal(await cluster.output('get', 'k', '--bucket', 'padding7').then((text) => text.trim()), 'v');

    const old = await connect({ servers: cluster.nats.url });
    const current = await connectNew({ servers: cluster.nats.url });
    t.teardown(() => Promise.all([old.close(), current.close()]));
    for (const connection of [old, current]) {
      const bucket = await new Kvm(connection).open('padding7');
      t.match(await bucket.status(), { description: commands[7]?.description, values: 1 });
    }
    // A plain NATS client reads the first response.
    const first = await old.request(mapSubject(map.cluster), '', { timeout: 120_000 });
    t.match(first.json(), { error: { code: 'TOO_LARGE', message: /raise max_payload/ } });

    cluster.joinNode('n2');
    await until('n2 has the map', async () => (await newcomer.admin.mapEpoch('n2').catch(() => 0)) > map.epoch);
  },
);
