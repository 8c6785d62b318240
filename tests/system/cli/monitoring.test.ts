/**
 * Goal: the exporter and the web console show a real cluster as it is, and the console changes it.
 * Method: `kvctl exporter` and `kvctl ui` are asked over HTTP, before and after a node is killed. No Prometheus or browser is needed.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import type { PollResult } from '../../../src/tools/console/messages/cluster.js';
import type { KeyPage, KeyRowChanges, KeyState, TreePage } from '../../../src/tools/console/messages/keys.js';
import { readyCluster } from '../../support/cluster.js';
import { startKvctlServer } from '../../support/real-cluster/kvctl-server.js';
import { untilReplicasAgree } from '../../support/real-cluster/leaderless-replicas.js';
import { until } from '../../support/until.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 2 });
const client = await cluster.client();
const exporter = await startKvctlServer([...cluster.targetArgs, '-t', '60s', 'exporter', '--http', '0']);
t.teardown(exporter.stop);
const ui = await startKvctlServer([...cluster.targetArgs, '-t', '60s', 'ui']);
t.teardown(ui.stop);

const scrape = async (): Promise<string> => (await fetch(exporter.url)).text();

/** A scrape leaves out a node that takes over two seconds to respond. */
const scrapeAll = (): Promise<string> =>
  until('every node is up and every shard has a leader and all its replicas', async () => {
    const text = await scrape();
    const isLed = valuesOf(text, 'ringraft_cluster_shards_without_leader')[0] === 0;
    const isReplicated = valuesOf(text, 'ringraft_cluster_shards_under_replicated')[0] === 0;
    const areReady = ['ringraft_up', 'ringraft_ready'].every((name) => !valuesOf(text, name).includes(0));
    return isLed && isReplicated && areReady && text;
  });

/** `kvctl status` exits with 1 while the cluster is not healthy, as during a change of leaders. */
const healthyStatus = (...args: string[]): Promise<string> =>
  until('the cluster is healthy', () => cluster.output('status', ...args));

/** The values of a metric's series, in the order of the text. */
const valuesOf = (text: string, name: string): readonly number[] =>
  Array.from(text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm')), ([, value]) => Number(value));

/** Waits for the console's first matching server-sent event of this name, and returns its data. */
async function untilEvent<T>(path: string, name: string, matches: (data: T) => boolean | Promise<boolean>): Promise<T> {
  const { body } = await fetch(`${ui.url}${path}`);
  let unread = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const events = (unread + text).split('\n\n');
    unread = events.pop() as string;
    for (const event of events) {
      const [, its, data = ''] = /^event: (.*)\ndata: (.*)$/.exec(event) ?? [];
      if (its === name && (await matches(JSON.parse(data)))) return JSON.parse(data);
    }
  }
  throw new Error(`${path} ended before the wanted event`);
}

const post = (path: string, fields: object): Promise<Response> =>
  fetch(`${ui.url}${path}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ bucket: 'default', ...fields }),
  });

const read = async (path: string): Promise<unknown> => (await fetch(`${ui.url}${path}`)).json();
const idOf = (key: string): string => Buffer.from(key).toString('base64url');
const write = async (key: string, version: string, change: object): Promise<unknown> =>
  (await post('write', { key: idOf(key), version, requestId: crypto.randomUUID(), ...change })).json();

t.test('the exporter has the metrics of all nodes and of the cluster', async (t) => {
  const writes = (text: string) => valuesOf(text, 'ringraft_write_seconds_count').reduce((sum, n) => sum + n, 0);
  const before = writes(await scrapeAll());
  for (let at = 0; at < 10; at++) await client.put('other', `key-${at}`, 'value');
  const text = await scrapeAll();
  t.ok(writes(text) >= before + 10, 'the writes are counted');
  t.same(valuesOf(text, 'ringraft_up'), [1, 1, 1]);
  t.same(valuesOf(text, 'ringraft_cluster_nodes'), [3]);
  t.same(valuesOf(text, 'ringraft_cluster_shards'), [2]);
  t.same(valuesOf(text, 'ringraft_ready'), [1, 1, 1]);
  t.match(await cluster.output('metrics', 'n2'), /^ringraft_wal_sync_seconds_count\{.*node="n2".*\} [1-9]/m);
});

t.test('every metric has a HELP text of its own', async (t) => {
  const helps = Array.from((await scrapeAll()).matchAll(/^# HELP \S+ (.*)$/gm), ([, help = '']) => help);
  t.ok(helps.length > 150);
  t.same(
    helps.filter((help, at) => /^The (internal )?counter /.test(help) || helps.indexOf(help) !== at),
    [],
  );
});

t.test('the metrics and kvctl status say what the memory of a node is made of', async (t) => {
  const { nodes } = JSON.parse(await healthyStatus('-o', 'json'));
  const [{ memoryBytes, memoryParts, engine }] = nodes;
  const parts: readonly number[] = Object.values(memoryParts);
  t.ok(parts.reduce((sum, bytes) => sum + bytes) >= memoryBytes, 'nothing is left out');
  t.ok(memoryParts.heapBytes > 0 && memoryParts.logEntryBytes > 0);
  t.equal(memoryParts.writeBufferBytes > 0, engine === 'rocksdb');
  t.equal((await scrapeAll()).match(/^ringraft_memory_part_bytes\{.*part="value_cache".*\} \d+$/gm)?.length, 3);
});

t.test('the console serves its page, and shows a healthy cluster', async (t) => {
  t.match(await (await fetch(ui.url)).text(), '<title>Ringraft');
  t.equal((await fetch(`${ui.url}console.js`)).headers.get('content-type'), 'text/javascript; charset=utf-8');
  const look = await untilEvent<PollResult>('looks', 'look', (seen) => seen.cluster?.health === 'healthy');
  t.match(look.cluster?.sentence, /^Healthy: 3 nodes .* 2 shards .* 1 node failure\.$/);
  const packed = /packed on n\d, successor n\d \(leaders=auto: /;
  t.match(look.cluster?.leaders, packed);
  t.match((await cluster.kvctl(['status'])).stdout.toString(), packed);
  const { leaders } = JSON.parse((await cluster.kvctl(['status', '-o', 'json'])).stdout.toString());
  t.has(leaders, { setting: 'auto', mode: 'packed', reason: 'fits' });
});

t.test('the console writes, lists and watches keys', async (t) => {
  const put = { op: 'put', base64: btoa('Anna') };
  t.has(await write('user/anna', 'no-key', put), { type: 'saved' });
  t.equal(await cluster.output('get', 'user/anna'), 'Anna');
  t.has(await write('user/anna', 'no-key', put), { type: 'conflict' });
  const { rows } = (await (await fetch(`${ui.url}keys?bucket=default&prefix=user/`)).json()) as KeyPage;
  t.same(
    rows.map(({ name, preview }) => [name, preview]),
    [['user/anna', 'Anna']],
  );
  const { changes } = await untilEvent<KeyRowChanges>('changes?bucket=default&prefix=new/', 'changes', async (told) => {
    if (told.changes.length === 0) await client.put('default', 'new/key', 'live');
    return told.changes.length > 0;
  });
  t.match(changes, [{ row: { name: 'new/key', preview: 'live' } }]);
});

t.test(
  'an edit in the console keeps the TTL and the lease, and a restore does not take a TTL that is over',
  async (t) => {
    const bucket = 'lifetimes';
    await client.admin.manage({ op: 'createBucket', name: bucket, ordered: true, history: 9 });
    const versionOf = async () => ((await read(`value?bucket=${bucket}&key=${idOf('k')}`)) as KeyState).version;
    const edit = async (ttl?: string) => {
      t.has(await write('k', await versionOf(), { bucket, op: 'put', base64: btoa('edited'), ttl }), { type: 'saved' });
      t.equal((await client.lease(bucket, 'worker'))?.keyCount, 1);
      return (await client.get(bucket, 'k'))?.expiresAtMs;
    };
    await client.grant(bucket, 'worker', 3_600_000);
    const { revision } = await client.put(bucket, 'k', 'first', { lease: 'worker', ttlMs: 3_600_000 });
    const expiresAtMs = Number((await client.get(bucket, 'k'))?.expiresAtMs);
    t.equal(await edit(), expiresAtMs);
    t.ok(Number(await edit('100h')) > expiresAtMs + 98 * 3_600_000);
    t.equal(await edit(''), undefined);

    const shown = await versionOf();
    await client.touch(bucket, 'k', 1);
    await until('the key has expired', async () => (await client.get(bucket, 'k')) === undefined);
    t.has(await write('k', shown, { bucket, op: 'restore', from: revision }), { type: 'saved' });
    const restored = await client.get(bucket, 'k');
    t.same([String(restored?.value), restored?.expiresAtMs], ['first', undefined]);
  },
);

t.test('the console browses, searches, counts and configures every kind of bucket', async (t) => {
  for (const [bucket, settings] of Object.entries({
    sharded: {},
    ordered: { ordered: true },
    merging: { mode: 'leaderless', writeQuorum: 3 },
  } as const)) {
    await client.admin.manage({ op: 'createBucket', name: bucket, ...settings });
    const users = Array.from({ length: 300 }, (_, at) => [`user/${at}`, `{"age":${at}}`] as const);
    await client.putMany(bucket, [...users, ['z:1', 'x'], ['z:2', 'x']]);
    if (bucket === 'merging') await untilReplicasAgree(client, bucket);
    const entries = [
      { label: 'user/', hasMore: true },
      { label: 'z:', keys: 2 },
    ];
    // A slow request ends after its first scan.
    const first = (await read(`tree?bucket=${bucket}`)) as TreePage;
    const rest =
      first.next === null ? [] : ((await read(`tree?bucket=${bucket}&from=${first.next}`)) as TreePage).entries;
    t.has([...first.entries, ...rest], entries, bucket);
    const found = { rows: [{ name: 'user/299', preview: '{"age":299}' }], next: null };
    t.has(await read(`search?bucket=${bucket}&text=R/299`), { ...found, searched: { keys: 302 } }, bucket);
    t.has(await read(`search?bucket=${bucket}&text=:299&in=values`), found, bucket);
    t.has(await read(`size?bucket=${bucket}&all=yes`), { keys: 302, isComplete: true }, bucket);
    t.equal((await post('configure-bucket', { bucket, ttlMs: '1h' })).status, 200);
    t.match(await cluster.output('bucket', 'config', bucket), /^ttl +1h$/m);
    const { status } = await post('create-index', { bucket, index: 'age', on: '$.age' });
    t.equal(status, bucket === 'merging' ? 400 : 200);
    if (status === 200) t.has(await read(`find?bucket=${bucket}&index=age&where=>298`), found, bucket);
  }
});

t.test('the console revokes a lease, but not a newer one of the same name', async (t) => {
  const { revision } = await client.grant('ordered', '{w}/1', 600_000);
  const lease = { bucket: 'ordered', lease: Buffer.from('{w}/1').toString('base64url'), typed: '{w}/1' };
  t.not((await post('revoke', { ...lease, revision: revision + 1 })).status, 200);
  t.has(await read(`lease?bucket=ordered&lease=${lease.lease}`), { keyCount: 0 });
  t.equal((await post('revoke', { ...lease, revision })).status, 200);
  t.equal(await client.lease('ordered', '{w}/1'), undefined);
});

t.test('a finished backup shows in status, the metrics and the console, and leaves the map as it is', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-last-backup-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const isNone = async () => /^last good .*: none/m.test(await healthyStatus());
  await until('the feature level has risen', isNone);
  await cluster.output('backup', 'create', join(directory, 'one'), '--consistency', 'one');
  t.ok(await isNone(), 'a backup that is not of one moment does not count');
  const history = await cluster.output('cluster', 'history', '-o', 'json');
  await cluster.output('backup', 'create', join(directory, 'whole'));
  t.match(await healthyStatus(), /^last good backup: .* ago, in ".*whole\/"$/m);
  t.equal(await cluster.output('cluster', 'history', '-o', 'json'), history);
  const { lastBackup } = JSON.parse(await healthyStatus('-o', 'json'));
  await until('every replica of the system shard reports it', async () => {
    const times = valuesOf(await scrape(), 'ringraft_last_backup_timestamp_seconds');
    return times.filter((seconds) => seconds === lastBackup.takenAtMs / 1000).length === 3;
  });
  const isShown = (look: PollResult) => look.cluster?.findings.some(({ text }) => /backup: .* ago/.test(text)) === true;
  await t.resolves(untilEvent('looks', 'look', isShown));
});

t.test('both show a node that died, and end at Ctrl-C', async (t) => {
  const hasMargin = (margin: number) => async () => valuesOf(await scrape(), 'ringraft_cluster_margin')[0] === margin;
  await until('the cluster survives one failure', hasMargin(1));
  await cluster.signal('n3', 'SIGKILL');
  await until('the margin is used up', hasMargin(0));
  t.match(await scrape(), /^ringraft_up\{.*node="n3".*\} 0$/m);
  const verdict = /^Degraded: n3 is down\. .* 2 shards and the system shard\. .* no spare .* n3\.$/;
  const { cluster: seen } = await untilEvent<PollResult>('looks', 'look', (look) =>
    verdict.test(look.cluster?.sentence ?? ''),
  );
  t.match(seen, { health: 'degraded', nodes: [{}, {}, { state: 'down', canBeReplaced: false }] });
  await until('kvctl status begins with the same sentence', async () => {
    const { code, stdout } = await cluster.kvctl(['status']);
    return code === 1 && stdout.toString().startsWith(`${seen?.sentence}\n`);
  });
  t.same([await exporter.stop(), await ui.stop()], [130, 130]);
});
