/**
 * Goal: a JetStream feature works, or fails with an error that the client shows. Nothing is accepted and then stays empty.
 * Method: bare requests to three nodes, with the fields, headers and subjects of nats-server 2.15.
 */
import { connect, createInbox, headers as makeHeaders } from 'nats';
import t from '#tap';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { connect as connectStore } from '../../../src/client/sdk/index.js';
import { hangGuardMs as timeout } from '../../support/hang-guard.js';
import { startRingraft } from '../../support/jetstream-comparison/servers.js';

type Json = ReturnType<typeof JSON.parse>;

const { url, cluster } = await startRingraft(t);
const nats = await connect({ servers: url });
t.teardown(() => nats.close());
const js = nats.jetstream({ timeout });

const call = async (subject: string, body: unknown = {}): Promise<Json> =>
  (await nats.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout })).json();
const configure = (verb: string, bucket: string, config: object = {}) =>
  call(`STREAM.${verb}.KV_${bucket}`, { name: `KV_${bucket}`, max_msgs_per_subject: 5, ...config });
const consume = (name: string, config: object, action = '') =>
  call(`CONSUMER.CREATE.KV_b.${name}`, { action, config: { inactive_threshold: 600e9, ...config } });

async function put(key: string, given: Record<string, string> = {}, bucket = 'b'): Promise<Json> {
  const headers = makeHeaders();
  for (const [name, value] of Object.entries(given)) headers.set(name, value);
  return (await nats.request(`$KV.${bucket}.${key}`, 'v', { timeout, headers })).json();
}

/** The first message that arrives at the reply subject, whatever its own subject is. */
async function firstReply(subject: string, body: string, reply = createInbox()) {
  const subscription = nats.subscribe(reply, { max: 1, timeout });
  nats.publish(subject, body, { reply });
  return (await subscription[Symbol.asyncIterator]().next()).value;
}

t.before(async () => {
  t.equal((await configure('CREATE', 'b')).error, undefined);
  t.same([(await put('one')).seq, (await put('two')).seq], [1, 2]);
});

t.test('a stream setting that a bucket lacks is refused by name', async (t) => {
  const settings = {
    mirror: { name: 'KV_b' },
    sources: [{ name: 'KV_b' }],
    republish: { src: '>', dest: 'copy.>' },
    subject_transform: { src: '>', dest: 'other.>' },
    retention: 'workqueue',
    subjects: ['orders.>'],
    max_msgs: 10,
    max_consumers: 1,
    consumer_limits: { max_ack_pending: 1 },
    discard_new_per_subject: true,
    first_seq: 100,
    no_ack: true,
    sealed: true,
    allow_msg_counter: true,
    allow_atomic: true,
    allow_batched: true,
    allow_msg_schedules: true,
  };
  for (const [name, value] of Object.entries(settings)) {
    t.match((await configure('CREATE', 'new', { [name]: value })).error?.description, name);
    t.match((await configure('CREATE', 'b', { [name]: value })).error?.description, name);
    t.match((await configure('UPDATE', 'b', { [name.toUpperCase()]: value })).error?.description, name);
  }
  const unset = { placement: { cluster: '', tags: [] }, sources: [], mirror: null, persist_mode: 'async' };
  t.equal((await configure('CREATE', 'new', unset)).error, undefined);
});

t.test('streams, object stores and the other subjects of the API fail', async (t) => {
  await t.rejects(js.views.os('files'), /does not support streams/);
  t.match(await call('STREAM.CREATE.orders', { name: 'orders' }), { error: { description: /not support streams/ } });
  await t.rejects(js.publish('orders.new'), { code: '503' });
  const ofStream = 'SNAPSHOT RESTORE MSG.DELETE PEER.REMOVE PEER.EVACUATE CANCEL_MOVE LEADER.STEPDOWN'.split(' ');
  for (const subject of [
    ...ofStream.map((verb) => `STREAM.${verb}.KV_b`),
    ...['PAUSE', 'UNPIN', 'RESET', 'LEADER.STEPDOWN'].map((verb) => `CONSUMER.${verb}.KV_b.c`),
    ...'CONSUMER.LIST.KV_b META.LEADER.STEPDOWN SERVER.REMOVE ACCOUNT.PURGE.A ACCOUNT.STREAM.MOVE.A.KV_b'.split(' '),
  ])
    t.match(await call(subject), { error: { code: 500, description: /support/ } }, subject);
});

t.test('a body that is not an object neither purges, resets nor removes a bucket', async (t) => {
  t.has(await call('STREAM.PURGE.KV_b', '$KV.b.one'), { error: { err_code: 10025 } });
  for (const verb of ['UPDATE', 'DELETE'])
    t.has(await call(`STREAM.${verb}.KV_b`, null), { error: { err_code: 10025 } });
  t.has(await call('STREAM.INFO.KV_b', null), { config: { max_msgs_per_subject: 5 }, state: { messages: 2 } });
});

t.test('a consumer setting that Ringraft lacks is refused by name', async (t) => {
  const settings = {
    durable_name: 'c',
    deliver_group: 'workers',
    rate_limit_bps: 1000,
    replay_policy: 'original',
    ack_policy: 'flow_control',
    pause_until: '2200-01-01T00:00:00Z',
    priority_groups: ['a'],
  };
  for (const [name, value] of Object.entries(settings))
    t.match((await consume('c', { ack_policy: 'explicit', [name]: value })).error?.description, name);
  t.has(await consume('c', { sample_freq: '100', pause_until: '0001-01-01T00:00:00Z' }), { num_pending: 2 });
  t.has(await consume('sampled', { ack_policy: 'explicit', sample_freq: '100%' }), { num_pending: 2 });
});

t.test('an update of a consumer never starts it over', async (t) => {
  t.has(await consume('u', {}, 'update'), { error: { err_code: 10149 } });
  t.has(await consume('u', {}, 'create'), { num_pending: 2 });
  t.has(await consume('u', { filter_subject: '$KV.b.two' }, 'update'), { num_pending: 1 });
  t.equal((await firstReply('$JS.API.CONSUMER.MSG.NEXT.KV_b.u', '1')).subject, '$KV.b.two');
  t.match((await consume('u', {}, 'update')).error?.description, /cannot update a consumer that has delivered/);
  t.has(await call('CONSUMER.INFO.KV_b.u'), { num_pending: 0 });
});

t.test('+NXT acknowledges a message and pulls the next one', async (t) => {
  t.has(await consume('n', { ack_policy: 'explicit', max_ack_pending: 1, ack_wait: 600e9 }), { num_pending: 2 });
  const first = await firstReply('$JS.API.CONSUMER.MSG.NEXT.KV_b.n', '1');
  const second = await firstReply(first.reply, '+NXT');
  t.same([first.subject, second.subject], ['$KV.b.one', '$KV.b.two']);
  t.equal((await firstReply(second.reply, '+NXT {"batch":1,"no_wait":true}')).headers?.code, 404);
});

t.test('a write that asks for a counter, a batch, a schedule or a condition on the stream is refused', async (t) => {
  const names = 'Incr Batch-Id Batch-Commit Schedule Schedule-Target Expected-Last-Sequence Expected-Last-Msg-Id';
  for (const name of names.split(' '))
    t.match((await put('one', { [`Nats-${name}`]: '1' })).error?.description, `Nats-${name} is not supported`);
  const fastBatch = await firstReply('$KV.b.one', 'v', `${createInbox()}.id.10.ok.1.0.$FI`);
  t.has(fastBatch.json(), { error: { err_code: 10205 } });
  t.has(await call('STREAM.INFO.KV_b'), { state: { last_seq: 2 } });
});

t.test('a message that a stream has republished is stored', async (t) => {
  const headers = {
    'Nats-Stream': 'source',
    'Nats-Subject': 'a.orange',
    'Nats-Sequence': '7',
    'Nats-Time-Stamp': '2020-01-01T00:00:00Z',
    'Nats-Last-Sequence': '0',
  };
  t.has(await put('orange', headers), { seq: 3 });
});

t.test('purgeDeletes does not take a deleted key with a wildcard for a filter', async (t) => {
  for (const key of ['x.1', 'x.*']) t.equal((await put(key)).error, undefined);
  t.equal((await put('x.*', { 'KV-Operation': 'DEL' })).error, undefined);
  const bucket = await js.views.kv('b', { timeout });
  await (bucket as Json).purgeDeletes(0);
  t.equal((await bucket.get('x.1'))?.string(), 'v');
  const keys: string[] = [];
  for await (const key of await bucket.keys('x.>')) keys.push(key);
  t.same(keys, ['x.1']);
});

t.test('a key that no consumer could deliver is not created, but is still updated and deleted', async (t) => {
  // With the subject for acknowledgements, its message would exceed the 4,096 bytes that Java's client takes for a line.
  const key = 'k'.repeat(3990);
  const client = await cluster.client();
  for (const bucket of ['b', 'default']) {
    const write = (headers = {}) => put(key, headers, bucket);
    t.has(await write(), { error: { err_code: 10003 } }, bucket);
    const { revision } = await client.put(bucket, key, 'from another API');
    const expecting = (seq: number) => ({ 'Nats-Expected-Last-Subject-Sequence': String(seq) });
    t.has(await write(expecting(0)), { error: { err_code: 10071 } });
    const acks = await Promise.all([write(expecting(revision)), write(), write({ 'KV-Operation': 'DEL' }), write()]);
    t.same(
      acks.map(({ error }) => error?.err_code),
      [undefined, undefined, undefined, 10003],
    );
    t.match(acks[3].error?.description, /more than 3900 bytes/);
    t.equal(await client.exists(bucket, key), undefined);
  }
});

t.test('a key with @ that exists is updated and deleted through every release of nats-server', async (t) => {
  const client = await cluster.client();
  await client.put('b', 'pat@example', 'from another API');
  t.equal((await put('pat@example')).error, undefined);
  t.equal((await client.get('b', 'pat@example'))?.value.toString(), 'v');
  t.equal((await put('pat@example', { 'KV-Operation': 'DEL' })).error, undefined);
});

t.test('every API tells of the versions that the size limit has dropped, also after a restore', async (t) => {
  const store = await connectStore({ config: cluster.configPath, servers: [url], timeout });
  t.teardown(() => store.close());
  for (const kind of ['sharded', 'ordered']) {
    const original = `large-${kind}`;
    await cluster.output('bucket', 'create', original, '--kind', kind, '--history', '10');
    for (let count = 0; count < 5; count++) await store.bucket(original).put('k', 'x'.repeat(200_000));
    const [directory, restored] = [`${cluster.directory}/${original}`, `${original}-restored`];
    await cluster.output('backup', 'create', directory, '--bucket', original);
    await cluster.output('backup', 'restore', directory, original, '--as', restored);
    for (const name of [original, restored]) {
      const check = (door: string, versions: readonly { readonly afterGap?: unknown }[] = []) =>
        t.strictSame(
          versions.map(({ afterGap }) => afterGap),
          [true, undefined, undefined, undefined],
          `${door}: ${name}`,
        );
      check('the client', (await store.bucket(name).history('k'))?.versions);
      check('NATS', (await nats.request(`kv.history.${name}.k`, '', { timeout })).json<Json>());
      check('kvctl', JSON.parse(await cluster.output('history', 'k', '-b', name, '-o', 'json')).versions);
      t.match((await cluster.kvctl(['history', 'k', '-b', name])).stderr, /versions before revision \d+ were dropped/);
      check(
        'ringraft/kv',
        await Array.fromAsync(await (await new Kvm(nats).open(name, { timeout })).history({ key: 'k' })),
      );
      await call(`CONSUMER.CREATE.KV_${name}.reader`, { config: { headers_only: true } });
      const oldest = await firstReply(`$JS.API.CONSUMER.MSG.NEXT.KV_${name}.reader`, '1');
      t.equal(oldest?.headers?.get('Ringraft-After-Gap'), 'true', `a consumer: ${name}`);
    }
  }
  const { value: event } = await store.bucket('large-ordered-restored').watch({ afterRevision: 0, key: 'k' }).next();
  t.has(event, { type: 'put', revision: 2, gap: { fromRevision: 1, toRevision: 1 } }, 'a watcher');
});
