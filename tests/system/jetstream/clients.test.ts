/**
 * Goal: code written for JetStream's key-value buckets reads and writes Ringraft buckets, with only the option `domain`
 * added. Method: the unmodified clients of the `nats` package against a real cluster; their results are compared with
 * those from JetStream.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  connect,
  type JetStreamClient,
  type KV,
  headers as makeHeaders,
  type NatsConnection,
  type NatsError,
} from 'nats';
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { until } from '../../support/until.js';

const buckets = [
  { name: 'orders', id: 1, history: 3 },
  { name: 'short', id: 2, ttlMs: 60_000, maxValueBytes: 100 },
  { name: 'carts', id: 3, mode: 'leaderless' },
];
const streams = mkdtempSync(join(tmpdir(), 'ringraft-streams-'));
/** JetStream runs as well, in a domain of its own. Clients that omit the domain from writes need the mapping. */
const natsConfig = (name: string): string => `
jetstream { store_dir: "${join(streams, name)}", domain: hub }
mappings { "$KV.orders.>": "$JS.ringraft.API.$KV.orders.>" }
`;
let cluster: TestCluster;
let nats: NatsConnection;
let js: JetStreamClient;
/** The client's own default for a request is one second, which a write exceeds during an election or on a busy disk. */
const timeout = 60_000;
const request = (subject: string, body = '') => nats.request(subject, body, { timeout });

t.before(async () => {
  cluster = await TestCluster.start({
    inProcess: true,
    natsConfig: natsConfig('main'),
    settings: { jetstreamDomain: 'ringraft', buckets },
  });
  nats = await connect({ servers: cluster.nats.url });
  js = nats.jetstream({ domain: 'ringraft', timeout });
});

t.teardown(async () => {
  await nats?.close();
  await cluster?.stop();
  rmSync(streams, { recursive: true, force: true });
});

const failureOf = (work: Promise<unknown>): Promise<NatsError> =>
  work.then(
    () => {
      throw new Error('it was served');
    },
    (error: NatsError) => error,
  );

/** Both ways in which clients read: the value as it is, and in JSON. */
for (const [how, allow_direct] of [
  ['directly', true],
  ['in JSON', false],
] as const) {
  t.test(`a bucket is used like a JetStream bucket, values are read ${how}`, async (t) => {
    const kv: KV = await js.views.kv('orders', { allow_direct });
    const key = `${how.replace(' ', '-')}.1001`;
    t.equal(await kv.get(key), null, 'there is nothing yet');
    const created = await kv.create(key, 'two chairs');
    t.ok(created > 0);
    const entry = await kv.get(key);
    t.match(entry, { key, bucket: 'orders', revision: created, operation: 'PUT', length: 10 });
    t.equal(entry?.string(), 'two chairs');

    const again = await failureOf(kv.create(key, 'other'));
    t.match(again, { api_error: { err_code: 10071, code: 400 }, message: `wrong last sequence: ${created}` });

    const put = await kv.put(key, Uint8Array.from([0, 255, 10]));
    t.ok(put > created);
    t.strictSame([...((await kv.get(key))?.value ?? [])], [0, 255, 10]);
    const late = await failureOf(kv.update(key, 'late', created));
    t.equal(late.api_error?.err_code, 10071);
    const updated = await kv.update(key, JSON.stringify({ chairs: 3 }), put);
    t.strictSame((await kv.get(key))?.json(), { chairs: 3 });

    t.equal((await failureOf(kv.delete(key, { previousSeq: put }))).api_error?.err_code, 10071);
    await kv.delete(key, { previousSeq: updated });
    t.equal(await kv.get(key), null);
    t.ok((await kv.create(key, 'anew')) > updated, 'what was deleted can be created');
    await kv.purge(key);
    t.equal(await kv.get(key), null);
    await kv.delete(key);
    await kv.put(key, '');
    t.match(await kv.get(key), { length: 0 }, 'an empty value is one');
  });
}

t.test('a write through the domain is read on the public subjects, and the other way round', async (t) => {
  const kv = await js.views.kv('orders', { bindOnly: true });
  const revision = await kv.put('a.b', 'from JetStream');
  const response = await request('kv.get.orders.a.b');
  t.equal(response.string(), 'from JetStream');
  t.equal(response.headers?.get('Kv-Revision'), String(revision));
  await succeeded(request('kv.put.orders.a.b', 'from Ringraft'));
  t.equal((await kv.get('a.b'))?.string(), 'from Ringraft');
});

t.test('keys, watch and history name their replacement', async (t) => {
  const kv = await js.views.kv('orders');
  for (const sendRequest of [() => kv.keys(), () => kv.watch(), () => kv.history({ key: 'a' })]) {
    const { message, api_error } = await failureOf(sendRequest());
    t.match(message, /kv\.scan\.orders .*kv\.watch\.orders/);
    t.equal(api_error?.err_code, 10012);
  }
});

t.test('only administrators create buckets: an existing one is opened, and any other is refused', async (t) => {
  const missing = await failureOf(js.views.kv('nowhere'));
  t.match(missing.message, /bucket nowhere does not exist, .*kvctl bucket create nowhere/);
  const bound = await js.views.kv('nowhere', { bindOnly: true, allow_direct: true });
  t.match(await failureOf(bound.put('a', 'b')), { api_error: { err_code: 10059 }, message: 'stream not found' });
  t.match((await failureOf(bound.get('a'))).message, /stream not found/);

  const manager = await js.jetstreamManager();
  const wanted = { name: 'KV_orders', subjects: ['$KV.orders.>'], max_msgs_per_subject: 3 };
  t.match(await manager.streams.add(wanted), { config: { name: 'KV_orders', allow_direct: true } });
  const other = await failureOf(manager.streams.add({ ...wanted, max_age: 5_000_000_000 }));
  t.match(other.message, /ttl is none, not 5000 ms.*kvctl bucket config orders/);
  t.equal(other.api_error?.err_code, 10058);
  t.match(
    (await failureOf(manager.streams.add({ name: 'EVENTS', subjects: ['e.>'] }))).message,
    /does not support streams/,
  );
  const kv = await js.views.kv('orders');
  t.match((await failureOf(kv.destroy())).message, /kvctl bucket rm orders/);
  t.equal((await failureOf(js.views.kv('carts'))).message.includes('leaderless'), true);
  const carts = await js.views.kv('carts', { bindOnly: true });
  t.match((await failureOf(carts.put('a', 'b'))).message, /bucket carts is leaderless/);
  t.equal((await request('kv.exists.carts.a')).string(), 'false', 'and nothing was written');
});

t.test('a version is found if the request names its key, as in .NET', async (t) => {
  const kv = await js.views.kv('orders');
  const first = await kv.put('versions', 'one');
  await kv.put('versions', 'two');
  const get = async (seq: number) => {
    const query = JSON.stringify({ next_by_subj: '$KV.orders.versions', seq });
    return (await request('$JS.ringraft.API.STREAM.MSG.GET.KV_orders', query)).json<object>();
  };
  t.match(await get(first), { message: { seq: first, data: Buffer.from('one').toString('base64') } });
  t.match(await get(first + 1000), { error: { err_code: 10037 } });
  await kv.purge('versions');
  t.match(await get(first), { error: { err_code: 10037 } }, 'a purge removes all versions');
});

t.test('bucket settings and the list of buckets are reported', async (t) => {
  const kv = await js.views.kv('short');
  t.match(await kv.status(), { bucket: 'short', ttl: 60_000, maxValueSize: 100, history: 1, replicas: 3 });
  const manager = await js.jetstreamManager();
  const names = [];
  for await (const { bucket } of manager.streams.listKvs()) names.push(bucket);
  t.strictSame(names, ['orders', 'short']);
  t.equal(await manager.streams.find('$KV.short.a'), 'KV_short');
  t.match(await manager.getAccountInfo(), { streams: 2, domain: 'ringraft' });
});

t.test('a refusal by the store carries its message, and nothing is written', async (t) => {
  const kv = await js.views.kv('short');
  const { message, api_error } = await failureOf(kv.put('long', 'x'.repeat(101)));
  t.match(message, /TOO_LARGE: .*100/);
  t.equal(api_error?.err_code, 10054);
  t.equal(await kv.get('long'), null);
  const revision = await kv.put('a', 'b');
  t.match((await failureOf(kv.get('a', { revision }))).message, /omit the revision/);

  const publish = (
    headers: Record<string, string>,
    subject = '$KV.short.a',
  ): Promise<{ error?: { description: string } }> => {
    const sent = makeHeaders();
    for (const [name, value] of Object.entries(headers)) sent.set(name, value);
    return nats
      .request(`$JS.ringraft.API.${subject}`, 'c', { headers: sent, timeout })
      .then((response) => response.json());
  };
  for (const [headers, sentence] of [
    [{ 'Nats-Expected-Last-Sequence': '7' }, /Nats-Expected-Last-Sequence is not supported/],
    [{ 'Nats-Expected-Last-Subject-Sequence': 'x' }, /wrong last sequence/],
    [{ 'Nats-Expected-Stream': 'KV_orders' }, /expected stream does not match/],
    [{ 'KV-Operation': 'RENAME' }, /PUT, DEL or PURGE/],
    [{ 'Nats-TTL': 'soon' }, /invalid per-message TTL/],
  ] as const) {
    t.match((await publish(headers)).error?.description, sentence);
  }
  t.match((await publish({}, '$KV.short')).error?.description, /empty token/);
  t.match((await publish({}, '$O.short.a')).error?.description, /only key-value buckets/);
  t.equal((await kv.get('a'))?.string(), 'b');
  t.match(await publish({ 'Nats-TTL': '1m30s' }), { stream: 'KV_short', domain: 'ringraft' });
  const left = Number((await request('kv.ttl.short.a')).string());
  t.ok(left > 60_000 && left <= 90_000, `${left} ms are left`);
  const wrong = await request('$JS.ringraft.API.STREAM.MSG.GET.KV_short', 'no JSON');
  t.match(wrong.json(), { error: { err_code: 10025 } });
});

t.test('the advice for a missing bucket gives the bucket that the program asks for', async (t) => {
  const config = {
    name: 'KV_routes',
    max_msgs_per_subject: 5,
    max_age: 90e9,
    max_msg_size: 1000,
    max_bytes: 1_000_001,
    subject_delete_marker_ttl: 1.5e9,
  };
  const create = async (more = {}) =>
    (await request('$JS.ringraft.API.STREAM.CREATE.KV_routes', JSON.stringify({ ...config, ...more }))).json<{
      error?: { description: string };
    }>();
  t.equal(
    (await create({ mirror: { name: 'KV_orders' } })).error?.description,
    'Ringraft does not support the stream setting mirror',
  );
  const [, advice = ''] = /run kvctl (.*?),/.exec((await create()).error?.description ?? '') ?? [];
  t.equal((await cluster.kvctl(advice.split(' '))).code, 0, advice);
  t.has(await create(), { config });
  const routes = await js.views.kv('routes');
  t.same([await routes.put('north', 'open'), await routes.put('south', 'open')], [1, 2]);
  await routes.delete('north');
  t.equal((await routes.get('north'))?.operation, 'DEL');
});

t.test('JetStream on the same server serves only its own buckets', async (t) => {
  const own = await nats.jetstream({ timeout }).views.kv('own');
  await own.put('a', 'in JetStream');
  t.equal((await own.get('a'))?.string(), 'in JetStream');
  t.match((await failureOf(js.views.kv('own'))).message, /bucket own does not exist/);
  const orders = await js.views.kv('orders');
  await orders.put('both', 'in Ringraft');
  t.equal(await own.get('both'), null);
});

t.test('a JetStream stream that mirrors or sources a bucket shows an error', async (t) => {
  const origin = { name: 'KV_orders', external: { api: '$JS.ringraft.API' } };
  type Link = { error?: { description: string } };
  for (const config of [
    { name: 'mirroring', mirror: origin },
    { name: 'sourcing', sources: [origin] },
  ]) {
    t.has((await request(`$JS.API.STREAM.CREATE.${config.name}`, JSON.stringify(config))).json(), {
      config: { name: config.name },
    });
    const error = await until('the error', async () => {
      const info = (await request(`$JS.API.STREAM.INFO.${config.name}`)).json<{ mirror?: Link; sources?: Link[] }>();
      return (info.mirror ?? info.sources?.[0])?.error;
    });
    t.equal(error.description, 'a JetStream stream cannot mirror or source a Ringraft bucket');
  }
});

t.test('clients that omit the domain from writes need a mapping in nats-server', async (t) => {
  const response = await request('$KV.orders.mapped', 'as Python writes it');
  t.match(response.json(), { stream: 'KV_orders', domain: 'ringraft' });
  t.equal((await request('kv.get.orders.mapped')).string(), 'as Python writes it');
});

t.test('a domain that nats-server itself has causes a warning', async (t) => {
  const taken = await TestCluster.start({
    inProcess: true,
    nodes: 1,
    natsConfig: natsConfig('taken'),
    settings: { jetstreamDomain: 'hub' },
  });
  t.teardown(() => taken.stop());
  // The domain is served a moment after the shards have leaders.
  t.ok(await taken.untilLogged('n1', 'nats-server has the JetStream domain hub itself'));
});
