/**
 * Goal: leaderless buckets are created, changed, exported, imported and removed like all other buckets. Method: kvctl
 * and the store's admin API on a real cluster; one bucket's export is imported twice into another of its kind.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { connect as connectToNats } from 'nats';
import t from '#tap';
import { connect } from '../../../src/client/sdk/index.js';
import { TestCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { untilReplicasAgree } from '../../support/real-cluster/leaderless-replicas.js';
import { until } from '../../support/until.js';

const cluster = await TestCluster.start({ inProcess: true, shards: 4 });
const store = await connect({ servers: cluster.nats.url, timeout: '60s' });
t.teardown(async () => {
  await store.close();
  await cluster.stop();
});

const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);

/** What a file of each kind holds, as an export writes it. */
const contents = {
  siblings: ['plain', 'text'],
  newest: ['7', '{"a":1}'],
  counter: ['41', '-3'],
  set: ['["green","red"]', '["\\u0000"]'],
  flag: ['true', 'true'],
  map: ['{"color":"red","seen":true,"tags":["a","b"],"visits":5}', '{"color":"blue"}'],
} as const;

t.test('the admin API of a store creates and changes leaderless buckets', async (t) => {
  const made = await store.admin.createBucket('carts', { kind: 'leaderless', merge: 'set', writeQuorum: 1 });
  const asMade = { kind: 'leaderless', merge: 'set', writeQuorum: 1, readQuorum: 2, strict: false };
  t.match(made, asMade);
  t.match(await store.admin.changeBucket('carts', { strict: true, ttl: '1h' }), {
    ...asMade,
    strict: true,
    ttlMs: 3.6e6,
  });
  t.match(
    (await store.admin.buckets()).find(({ name }) => name === 'carts'),
    { ...asMade, strict: true },
  );
  await store.admin.removeBucket('carts');
  t.notOk((await store.admin.buckets()).some(({ name }) => name === 'carts'));
});

t.test('a bucket that was never written is empty, strict or not', async (t) => {
  const client = await cluster.client();
  for (const strict of [false, true]) {
    const name = strict ? 'strict' : 'lax';
    await store.admin.createBucket(name, { kind: 'leaderless', strict });
    const found = await client.getMany(name, ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']);
    t.ok(
      found.every((one) => one.ok && one.result === undefined),
      JSON.stringify(found),
    );
  }
});

for (const [kind, values] of Object.entries(contents)) {
  t.test(`${kind}: what is exported is imported, and nothing changes when that is repeated`, async (t) => {
    await kvctl('bucket', 'create', kind, '--mode', 'leaderless', '--merge', kind);
    const path = join(cluster.directory, `${kind}.ndjson`);
    writeFileSync(path, values.map((value, at) => `${JSON.stringify({ key: `k${at}`, value })}\n`).join(''));
    for (const time of ['once', 'twice']) {
      await kvctl('import', '-b', kind, path);
      const exported = async () =>
        (await kvctl('export', '-b', kind, '-'))
          .split('\n')
          .slice(0, -1)
          .map((line) => (JSON.parse(line) as { readonly value: string }).value);
      // An export shows one replica, which may receive a write a moment after it was acknowledged.
      let found: readonly string[] = [];
      const isImported = async (): Promise<boolean> => {
        found = await exported();
        return isDeepStrictEqual(found, values);
      };
      await until('the export has the values', isImported).finally(() => t.same(found, values, time));
    }
  });
}

t.test('a value of the wrong kind is refused with its line, or put aside', async (t) => {
  const path = join(cluster.directory, 'wrong.ndjson');
  writeFileSync(path, '{"key":"k0","value":"1"}\n{"key":"b","value":"much"}\n{"key":"k1","value":"3"}\n');
  const { code, stderr } = await cluster.kvctl(['import', '-b', 'counter', path]);
  t.equal(code, 2);
  t.match(stderr, /line 2, key "b": a value in a bucket of counters must be an integer, not much/);
  const aside = join(cluster.directory, 'aside.ndjson');
  await kvctl('import', '-b', 'counter', path, '--skip-errors', aside);
  t.equal((await kvctl('get', '-b', 'counter', 'k1')).trim(), '3');
});

t.test('members and fields keep their TTLs through an export and through a backup', async (t) => {
  const client = await cluster.client();
  const [hour, day] = [3_600_000, 86_400_000];
  const all = { writeQuorum: 3 };
  for (const merge of ['set', 'map'] as const)
    await store.admin.createBucket(`${merge}s`, { kind: 'leaderless', merge });
  const startMs = Date.now();
  await client.add('sets', 'mixed', 'a', { ...all, ttlMs: hour });
  await client.add('sets', 'mixed', 'b', all);
  await client.add('sets', 'mixed', 'c', { ...all, ttlMs: day });
  await client.edit('sets', 'alike', [{ op: 'add', members: ['a', 'b'] }], { ...all, ttlMs: hour });
  await client.add('sets', 'lasting', 'a', all);
  await client.put('maps', 'k', 'Anna', { ...all, field: 'name' });
  await client.put('maps', 'k', 'x', { ...all, field: 'code,=1', ttlMs: hour });
  await client.incr('maps', 'k', 2, { ...all, field: 'visits', ttlMs: day });
  await client.enable('maps', 'k', { ...all, field: 'open', ttlMs: 2 * day });
  await client.add('maps', 'k', 'a', { ...all, field: 'tags' });
  await client.add('maps', 'k', 'b', { ...all, field: 'tags', ttlMs: hour });
  for (const bucket of ['sets', 'maps']) await untilReplicasAgree(client, bucket);
  const wanted = {
    sets: [
      { key: 'alike', value: '["a","b"]', expiresAtMs: 1, export: 'begin' },
      { key: 'lasting', value: '["a"]' },
      { key: 'mixed', value: '["a","b","c"]', expiresAtMs: [1, null, 24], export: 'end 3' },
    ],
    maps: [
      {
        key: 'k',
        value: '{"code,=1":"x","name":"Anna","open":true,"tags":["a","b"],"visits":2}',
        expiresAtMs: { 'code,=1': 1, open: 48, tags: [null, 1], visits: 24 },
        export: 'begin, end 1',
      },
    ],
  };
  const inHours = (_: string, value: unknown) =>
    typeof value === 'number' ? Math.round((value - startMs) / hour) : value;
  const check = async (bucket: string, records: readonly object[]): Promise<void> => {
    let found: readonly { readonly value: string }[] = [];
    // An export shows one replica, which may receive a write a moment after it was acknowledged.
    const hasValues = async (): Promise<boolean> => {
      const lines = (await kvctl('export', '-b', bucket, '-')).split('\n').slice(0, -1);
      found = lines.map((line) => JSON.parse(line, inHours));
      return isDeepStrictEqual(found, records);
    };
    await until('the export has the values', hasValues).finally(() => t.strictSame(found, records, bucket));
  };
  const backups = join(cluster.directory, 'backups');
  await kvctl('backup', 'create', backups);
  for (const [bucket, merge, format] of [['sets', 'set', 'ndjson'] as const, ['maps', 'map', 'csv'] as const]) {
    const path = join(cluster.directory, `${bucket}.${format}`);
    await kvctl('export', '-b', bucket, path);
    await store.admin.createBucket(`imported-${bucket}`, { kind: 'leaderless', merge });
    await kvctl('import', '-b', `imported-${bucket}`, path);
    await check(`imported-${bucket}`, wanted[bucket]);
    await kvctl('backup', 'restore', backups, bucket, '--as', `restored-${bucket}`);
    await check(`restored-${bucket}`, wanted[bucket]);
  }
});

t.test('a bucket without sets or maps refuses members that expire at different times', async (t) => {
  const { stderr } = await cluster.kvctl(['import', '-b', 'newest', join(cluster.directory, 'maps.csv')]);
  t.match(stderr, /line 2, key ".+": the members or fields of the key expire at different times/);
});

t.test('the NATS API removes a field by del or by delete', async (t) => {
  const nats = await connectToNats({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  for (const op of ['del', 'delete']) {
    const options = { timeout: hangGuardMs };
    const { headers } = await nats.request('kv.edit.maps.other', JSON.stringify([{ op, field: 'a' }]), options);
    t.notOk(headers?.get('Nats-Service-Error'), op);
  }
});
