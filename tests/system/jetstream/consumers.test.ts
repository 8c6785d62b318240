/**
 * Goal: `keys`, `watch` and `history` of unchanged JetStream clients work in the domain, are complete, cost a node bounded
 * memory, and continue after a node or the nats-server is gone.
 * Method: both release lines of the JavaScript client, and bare subscriptions, against a real cluster with a leafnode port.
 */
import { jetstream } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect as connectNew } from '@nats-io/transport-node';
import { connect, consumerOpts, type KV, type Msg } from 'nats';
import t from '#tap';
import { pageBytes } from '../../../src/gateway/jetstream-api/consumers/entries.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { hangGuardMs } from '../../support/hang-guard.js';
import { createConsumer, openListing } from '../../support/jetstream-comparison/create-consumer.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const buckets = ['Rooms', 'versions', 'large', 'failover', '_gone', 'renamed'].map((name, at) => ({
  name,
  id: at + 1,
  ...(name === 'versions' && { history: 5 }),
}));
const cluster = await readyCluster(t, {
  inProcess: true,
  shards: 4,
  natsConfig: `leafnodes { ${leafListen} }`,
  settings: ({ leafAddress }) => ({
    jetstreamDomain: 'ringraft',
    jetstreamLeafServers: [`nats://${leafAddress}`],
    buckets,
  }),
});
const reconnecting = { servers: cluster.nats.url, maxReconnectAttempts: -1, reconnectTimeWait: 100 };
const [old, current] = [await connect(reconnecting), await connectNew(reconnecting)];
t.teardown(async () => {
  await old.close();
  await current.close();
});
const store = await cluster.client(60_000);
const domain = { domain: 'ringraft', timeout: 60_000 };
const api = '$JS.ringraft.API';

const openers = {
  'nats 2': (name: string) => old.jetstream(domain).views.kv(name),
  '@nats-io/kv 3': async (name: string) => (await new Kvm(jetstream(current, domain)).open(name)) as unknown as KV,
};

const timesServed = (id: string): number => cluster.logOf(id).split(logLines.consumersServed).length - 1;
await until('every node delivers', () => cluster.nodeIds.every((id) => timesServed(id) === 1));

for (const [at, [client, open]] of Object.entries(openers).entries()) {
  t.test(`${client}: keys and a watch with wildcards`, async (t) => {
    const kv = await open('Rooms');
    const house = `house${at}`;
    t.same(await collect(kv.keys(`${house}.>`)), []);
    for (const key of ['a.hall', 'b.hall', 'a.study', 'a.hall.lamp']) await kv.put(`${house}.${key}`, 'dark');
    await store.put('Rooms', `${house}.no subject.hall`, 'left out');
    t.same((await collect(kv.keys(`${house}.*.hall`))).sort(), [`${house}.a.hall`, `${house}.b.hall`]);

    const watch = (await kv.watch({ key: `${house}.*.hall` }))[Symbol.asyncIterator]();
    const next = async (): Promise<string> => {
      const entry = (await watch.next()).value;
      return `${entry.operation} ${entry.key.slice(house.length)} ${entry.string()} ${entry.delta}`;
    };
    const [first, second] = [await next(), await next()];
    t.match([first, second], [/^PUT \.[ab]\.hall dark 1$/, /^PUT \.[ab]\.hall dark 0$/]);
    t.not(first.slice(0, -1), second.slice(0, -1));
    await kv.put(`${house}.a.study`, 'lit');
    await kv.put(`${house}.a.hall`, 'lit');
    t.equal(await next(), 'PUT .a.hall lit 0');
    await kv.delete(`${house}.b.hall`);
    t.equal(await next(), 'DEL .b.hall  0');
    await store.put('Rooms', `${house}.c.hall`, 'brief', { ttlMs: 1000 });
    for (let told = await next(); told !== 'PURGE .c.hall  0'; told = await next())
      t.equal(told, 'PUT .c.hall brief 0');
    await watch.return?.();
  });

  t.test(`${client}: the history of a key, also of a deleted one, and updates only`, async (t) => {
    const kv = await open('versions');
    const key = `key${at}`;
    const revisions = [await kv.put(key, 'one'), await kv.put(key, 'two')];
    await kv.delete(key);
    const history = await collect(kv.history({ key }));
    t.same(
      history.map((entry) => `${entry.operation} ${entry.string()} ${entry.delta}`),
      ['PUT one 2', 'PUT two 1', 'DEL  0'],
    );
    t.same(
      history.slice(0, 2).map(({ revision }) => revision),
      revisions,
    );
    for (const { created } of history) t.ok(Math.abs(Date.now() - created.getTime()) < hangGuardMs);

    await kv.put(key, 'before');
    const updates = await kv.watch({ key, include: 'updates' as never });
    await kv.put(key, 'after');
    for await (const entry of updates) {
      t.equal(entry.string(), 'after');
      break;
    }
  });
}

const largeKeys = Array.from({ length: 1500 }, (_, at) => `k.${at}`);
const filled = (text: string): string => text.padEnd(2000, '.');

t.test('a listing of many windows is whole', async (t) => {
  await store.putMany(
    'large',
    largeKeys.map((key) => [key, filled(key)] as const),
  );
  for (const [client, open] of Object.entries(openers)) {
    const kv = await open('large');
    const entries = await collect(openListing(() => kv.history()));
    t.equal(new Set(entries.map(({ key }) => key)).size, largeKeys.length, client);
    t.ok(entries.every((entry, at) => entry.string() === filled(entry.key) && entry.delta === entries.length - 1 - at));
  }
});

const create = (bucket: string, config: object, rest = '') =>
  createConsumer(old, `${api}.CONSUMER.CREATE.KV_${bucket}${rest}`, {
    ack_policy: 'none',
    deliver_subject: '_INBOX.unheard',
    ...config,
  });

/** The two keys with the highest revisions, which a listing delivers last. */
async function lastLargeKeys(): Promise<string[]> {
  const found = await store.getMany('large', largeKeys);
  const revisionOf = (key: string): number => {
    const settled = found[largeKeys.indexOf(key)];
    return (settled?.ok && settled.result?.revision) || 0;
  };
  return largeKeys.toSorted((a, b) => revisionOf(a) - revisionOf(b) || (a < b ? -1 : 1)).slice(-2);
}

t.test('a reader that confirms nothing gets two windows, and later the current values', async (t) => {
  // A listing keeps the first page of values that it finds, whatever their revisions. These two fit no page.
  for (const key of await lastLargeKeys()) await store.put('large', key, Buffer.alloc(pageBytes + 1));
  const [changedKey = '', deletedKey = ''] = await lastLargeKeys();
  const received: Msg[] = [];
  const subscription = old.subscribe('_INBOX.slow', { callback: (_, message) => void received.push(message) });
  const config = { deliver_subject: '_INBOX.slow', flow_control: true, idle_heartbeat: 200_000_000 };
  const { name, num_pending, error } = await create('large', { ...config, deliver_policy: 'last_per_subject' });
  t.same([error, num_pending], [undefined, largeKeys.length]);
  const entries = (): Msg[] => received.filter(({ subject }) => subject.startsWith('$KV.'));
  await until('the consumer asks again', () => received.length - entries().length >= 3);
  t.ok(entries().length * 2000 <= 512 * 1024, `${entries().length} values`);
  t.same(new Set(received.map(({ headers }) => headers?.description ?? '')), new Set(['', 'FlowControl Request']));

  await store.put('large', changedKey, 'changed');
  await store.delete('large', deletedKey);
  let confirmed = 0;
  await until('all is delivered', () => {
    for (; confirmed < received.length; confirmed++)
      if (received[confirmed]?.headers?.code === 100) received[confirmed]?.respond();
    return entries().length >= largeKeys.length;
  });
  const [changed, deleted] = entries().slice(largeKeys.length - 2);
  t.same([changed?.subject, changed?.string()], [`$KV.large.${changedKey}`, 'changed']);
  t.same([deleted?.subject, deleted?.headers?.get('KV-Operation')], [`$KV.large.${deletedKey}`, 'DEL']);
  t.match(deleted?.reply, /\.0$/, 'nothing is pending after the promised number');

  // Each node gets some of these requests.
  const sendRequest = async (verb: string) =>
    (await old.request(`${api}.CONSUMER.${verb}.KV_large.${name}`, '', { timeout: 60_000 })).json();
  for (let times = 0; times < 12; times++)
    t.match(await sendRequest('INFO'), { name, num_pending: 0, push_bound: true });
  t.match(await sendRequest('DELETE'), { success: true });
  t.match(await sendRequest('INFO'), { error: { err_code: 10014 } });
  subscription.unsubscribe();
});

t.test('what is not served is refused by name', async (t) => {
  const refusals: readonly (readonly [object, RegExp, string?])[] = [
    [{ deliver_subject: undefined, priority_groups: ['a'] }, /not support the consumer setting priority_groups/],
    [{ durable_name: 'mine' }, /not support the consumer setting durable_name/],
    [{ deliver_subject: undefined, ack_policy: 'some' }, /ack_policy must be/],
    [{ deliver_policy: 'first' }, /deliver_policy must be one of/],
    [{ deliver_policy: 'last' }, /requires an ordered bucket/],
    [{ deliver_subject: 'kv.put.Rooms.a' }, /reserved for the cluster/],
    [{ deliver_subject: '_INBOX.a b' }, /deliver_subject/],
    [{ filter_subject: '$KV.large.>' }, /begins with \$KV\.Rooms/],
    [{ filter_subject: { toString: 0 } }, /filter_subject must be a string/],
    [{ metadata: { a: [[]] } }, /metadata must be an object of strings/],
    [{ description: 'x'.repeat((old.info?.max_payload ?? 0) - 200) }, /too large for a response/],
    [{ name: 'a@b' }, /invalid consumer name/],
    [{ filter_subject: '$KV.Rooms.>' }, /did not match filtered subject/, '.name.$KV.Rooms.a.>'],
    [{ filter_subject: '$KV.Rooms.a', filter_subjects: ['$KV.Rooms.b'] }, /did not match/, '.name.$KV.Rooms.a'],
  ];
  for (const [config, words, rest] of refusals)
    t.match((await create('Rooms', config, rest)).error?.description, words);
  t.same((await create('nowhere', {})).error, { code: 404, err_code: 10059, description: 'stream not found' });
});

t.test('the subscriber of a removed bucket is told', async (t) => {
  const subscription = old.subscribe('_INBOX.gone', { max: 1 });
  await create('_gone', { deliver_subject: '_INBOX.gone' });
  t.equal((await cluster.kvctl(['bucket', 'rm', '_gone', '--yes'])).code, 0);
  for await (const { headers } of subscription) t.match(headers, { code: 409, description: 'Consumer Deleted' });
});

t.test('a watcher continues in the bucket that replaces its own', async (t) => {
  const kv = await openers['nats 2']('renamed');
  await kv.put('a', 'first bucket');
  const watch = (await kv.watch())[Symbol.asyncIterator]();
  t.equal((await watch.next()).value.string(), 'first bucket');
  await store.admin.manage({ op: 'createBucket', name: 'successor' });
  await store.put('successor', 'a', 'second bucket');
  await store.admin.manage({ op: 'renameBucket', name: 'successor', to: 'renamed', replace: true });
  t.equal((await watch.next()).value.string(), 'second bucket');
  await watch.return?.();
});

t.test('a watcher misses no deletion while nodes and the nats-server go', async (t) => {
  const keys = Array.from({ length: 5 }, (_, at) => `key${at}`);
  for (const key of keys) await store.put('failover', key, 'first');
  // This is the consumer of `watch`, with a shorter heartbeat, by which the client notices a killed node.
  const options = consumerOpts().orderedConsumer().deliverLastPerSubject().idleHeartbeat(500).bindStream('KV_failover');
  const state = new Map<string, string>();
  options.callback((_, message) => {
    const key = message?.subject.slice('$KV.failover.'.length);
    if (key === undefined) return;
    if (message?.headers?.get('KV-Operation')) state.delete(key);
    else state.set(key, message?.string() ?? '');
  });
  // The client waits for its whole timeout if a killed node had its request.
  const subscription = await old.jetstream({ ...domain, timeout: 10_000 }).subscribe('$KV.failover.>', options);
  const isCurrent = (value: string): boolean =>
    state.size === keys.length && keys.every((key) => state.get(key) === value);
  await until('the listing', () => isCurrent('first'));

  const write = async (value: string): Promise<void> => {
    await store.delete('failover', keys.pop() as string);
    for (const key of keys) await store.put('failover', key, value);
    await until(`the state after ${value}`, () => isCurrent(value));
    t.pass(value);
  };
  for (const id of cluster.nodeIds) {
    await cluster.signal(id, id === 'n1' ? 'SIGTERM' : 'SIGKILL');
    await write(`the end of ${id}`);
    cluster.startNode(id);
    await until(`${id} delivers again`, () => timesServed(id) === 1);
    await cluster.untilLed();
  }
  await cluster.nats.stop();
  await cluster.nats.start();
  await write('a restart of nats-server');
  subscription.unsubscribe();
});
