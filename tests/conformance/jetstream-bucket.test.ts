/** Goal: a JetStream bucket is read as a real server holds it: newest values, no deleted keys, and TTLs. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { KV } from '@nats-io/kv';
import test from '#ava';
import { connectNats, type JetStreamEntry, readJetStreamBucket } from '../../src/protocol/transport/index.js';
import { BrokerRequester } from '../harness/benchmarks/shared/broker-requester.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { createKv, jetStreamConfig, startSource } from '../support/real-cluster/move-in.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-jetstream-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));

const lifeMs = 3_600_000;

test('keys, values and TTLs of a bucket are read, and deleted keys are not', async (t) => {
  const server = await startNatsServer(`jetstream { store_dir: "${directory}" }`);
  t.teardown(() => server.stop());
  const options = { servers: [server.url], name: 'test' };
  const bus = await connectNats(options, ['client']);
  const requests = new BrokerRequester(bus);
  t.teardown(() => requests.close());
  const create = async (bucket: string, maxAgeMs: number) => {
    const stream = { name: `KV_${bucket}`, subjects: [`$KV.${bucket}.>`], max_msgs_per_subject: 3, storage: 'file' };
    const config = { ...stream, max_age: maxAgeMs * 1e6, allow_rollup_hdrs: true, deny_delete: true };
    const response = await requests.request(`$JS.API.STREAM.CREATE.KV_${bucket}`, Buffer.from(JSON.stringify(config)));
    t.falsy(JSON.parse(response.payload.toString()).error);
  };
  const put = async (key: string, value: Buffer) => {
    const response = await requests.request(`$KV.sessions.${key}`, value);
    t.falsy(JSON.parse(response.payload.toString()).error);
  };
  const read = async (bucket: string) => {
    const entries: JetStreamEntry[] = [];
    for await (const entry of readJetStreamBucket(options, bucket)) entries.push(entry);
    return entries;
  };

  await create('empty', 0);
  t.deepEqual(await read('empty'), []);

  await create('sessions', lifeMs);
  const before = Date.now();
  const bytes = Buffer.from([0, 255, 13, 10]);
  await put('a.b', Buffer.from('old'));
  for (let at = 0; at < 3000; at++) await put(`k${at}`, bytes);
  await put('a.b', Buffer.from('new'));
  await put('gone', Buffer.from('x'));
  // A flush would show only that the server has read the message. The acknowledgement shows that it is stored.
  await new Promise((resolve) => {
    const replyTo = bus.newInbox();
    bus.subscribe('client', replyTo, resolve);
    bus.publish('client', '$KV.sessions.gone', Buffer.alloc(0), { replyTo, headers: { 'KV-Operation': 'DEL' } });
  });
  const entries = await read('sessions');
  const found = new Map(entries.map((entry) => [entry.key.toString(), entry]));
  t.is(entries.length, 3001);
  t.is(found.get('a.b')?.value.toString(), 'new');
  t.deepEqual(found.get('k2999')?.value, bytes);
  const expiresAtMs = found.get('a.b')?.expiresAtMs ?? 0;
  t.true(expiresAtMs >= before + lifeMs && expiresAtMs <= Date.now() + lifeMs);

  const missing = await t.throwsAsync(read('nothing'));
  t.like(missing, { code: 'NOT_FOUND' });
});

test('every remaining key is read, whatever is removed from the bucket meanwhile', async (t) => {
  const { url, manager } = await startSource(t, jetStreamConfig(t));
  const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);
  /** Key `kN` has the revisions 2N+1 and 2N+2. `change` runs between two pages. */
  const read = async (bucket: string, change: (kv: KV) => Promise<unknown>) => {
    const kv = await createKv(manager, bucket, { history: 2 });
    await manager.streams.update(`KV_${bucket}`, { deny_delete: false });
    await Promise.all(keys.flatMap((key) => [kv.put(key, 'old'), kv.put(key, 'new')]));
    const found: string[] = [];
    for await (const { key, value } of readJetStreamBucket({ servers: [url], name: 'test' }, bucket))
      if (found.push(`${key} ${value}`) === 1) await change(kv);
    return found;
  };
  const lines = keys.map((key) => `${key} new`);
  const removeOld = (key: number) => manager.streams.deleteMessage('KV_aged', 2 * key + 1, false);
  const [purged, emptied, aged, rewritten] = await Promise.all([
    read('purged', () => manager.streams.purge('KV_purged', { filter: '$KV.purged.k99' })),
    read('emptied', () => manager.streams.purge('KV_emptied')),
    read('aged', () => Promise.all([80, 81, 82, 83].map(removeOld))),
    read('rewritten', (kv) => Promise.all(keys.slice(80, 90).flatMap((key) => [kv.put(key, 'x'), kv.put(key, 'new')]))),
  ]);
  t.deepEqual(purged, lines.slice(0, -1));
  t.deepEqual(emptied, lines.slice(0, 64), 'the page that had arrived');
  t.deepEqual(aged, lines);
  t.deepEqual(rewritten.sort(), lines.toSorted());
});
