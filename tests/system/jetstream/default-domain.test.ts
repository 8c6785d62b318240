/**
 * Goal: where NATS has no JetStream, a JetStream KV program runs without a domain and manages its own buckets.
 * Method: both release lines of the JavaScript client against a real cluster.
 */
import { jetstreamManager } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect as connectNew } from '@nats-io/transport-node';
import { connect } from 'nats';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const cluster = await readyCluster(t, {
  inProcess: true,
  shards: 2,
  natsConfig: `leafnodes { ${leafListen} }`,
  settings: ({ leafAddress }) => ({
    jetstreamDefault: true,
    jetstreamManagesBuckets: true,
    jetstreamLeafServers: [`nats://${leafAddress}`],
    buckets: [{ name: 'carts', id: 1, mode: 'leaderless' }],
  }),
});
const [old, current] = [await connect({ servers: cluster.nats.url }), await connectNew({ servers: cluster.nats.url })];
t.teardown(async () => {
  await old.close();
  await current.close();
});
const timeout = 60_000;
const manager = await (async () => {
  await until('every node serves', () =>
    cluster.nodeIds.every((id) => cluster.logOf(id).includes(logLines.servedWithoutDomain)),
  );
  return jetstreamManager(current, { timeout });
})();
const kvm = new Kvm(manager.jetstream());

const sendRequest = async (subject: string, body: object = {}) =>
  (await old.request(`$JS.API.${subject}`, JSON.stringify(body), { timeout })).json<{
    error?: { err_code: number; description: string };
  }>();

t.test('a program creates, uses and destroys its bucket', async (t) => {
  const kv = await old.jetstream({ timeout }).views.kv('Shop', { history: 3 });
  await kv.update('a', 'two', await kv.create('a', 'one'));
  t.same(
    (await collect(kv.history({ key: 'a' }))).map((entry) => entry.string()),
    ['one', 'two'],
  );
  // More than two windows, so that the client must answer flow control on the default subjects.
  for (let at = 0; at < 8; at++) await kv.put(`large.${at}`, new Uint8Array(200_000));
  t.equal((await collect(kv.history({ key: 'large.>' }))).length, 8);
  t.equal(await kv.destroy(), true);
  t.match(await sendRequest('STREAM.INFO.KV_Shop'), { error: { err_code: 10059 } });
  t.same(await collect((await old.jetstream({ timeout }).views.kv('Shop')).keys()), []);
});

t.test('the settings are kept, reported, enforced and updated', async (t) => {
  const labels = { description: 'Who is in', metadata: { owner: 'door' } };
  const settings = {
    history: 4,
    ttl: 3_600_000,
    maxValueSize: 100,
    max_bytes: 1_000_000,
    description: labels.description,
  };
  const [kv] = await Promise.all([
    kvm.create('staff', settings),
    kvm.create('staff', settings),
    kvm.create('staff', settings),
  ]);
  // The client refuses to send metadata to a nats-server before 2.10.
  const update = async (changes: object): Promise<void> => {
    const { config } = await manager.streams.info('KV_staff');
    t.equal((await sendRequest('STREAM.UPDATE.KV_staff', { ...config, ...changes })).error, undefined);
  };
  await update({ metadata: labels.metadata });
  const { config } = await manager.streams.info('KV_staff');
  t.has(config, { max_msgs_per_subject: 4, max_age: 3.6e12, max_msg_size: 100, max_bytes: 1_000_000, ...labels });
  await t.rejects(kv.put('a', new Uint8Array(101)), { message: /TOO_LARGE/ });
  t.has(JSON.parse((await cluster.kvctl(['bucket', 'info', 'staff', '-o', 'json'])).stdout.toString()).bucket, labels);
  t.match(await sendRequest('STREAM.CREATE.KV_staff', { ...config, description: 'other' }), {
    error: { err_code: 10058 },
  });

  await update({ max_msg_size: 200, max_bytes: -1, description: '' });
  const updated = await manager.streams.info('KV_staff');
  t.has(updated.config, { max_msgs_per_subject: 4, max_msg_size: 200, max_bytes: -1, metadata: labels.metadata });
  t.equal(updated.config.description, undefined);
  await until('every node has the new limit', () =>
    kv.put('a', new Uint8Array(101)).then(
      () => true,
      () => false,
    ),
  );

  t.equal((await cluster.kvctl(['bucket', 'config', 'staff', '--description', 'none', '--metadata', '{}'])).code, 0);
  const { config: cleared } = await manager.streams.info('KV_staff');
  const names = Object.keys(cleared.metadata ?? {}).filter((name) => !name.startsWith('_nats.'));
  t.same([cleared.description, names], ['none', []]);
  await t.resolves(
    manager.streams.update('KV_staff', cleared),
    'the client accepts the configuration that it was sent',
  );
});

t.test('what a bucket cannot be is refused by name, and creates nothing', async (t) => {
  const refusals: readonly (readonly [object, RegExp])[] = [
    [{ mirror: { name: 'KV_staff' } }, /not support the stream setting mirror/],
    [{ subjects: ['orders.>'] }, /subjects must contain only/],
    [{ name: 'KV_other' }, /name in subject does not match/],
    [{ allow_msg_counter: true }, /not support the stream setting allow_msg_counter/],
    [{ max_consumers: 5 }, /not support the stream setting max_consumers/],
    [{ num_replicas: 5 }, /num_replicas must be at most 3/],
    [{ max_msgs_per_subject: -1 }, /unlimited history is not supported/],
    [{ max_msgs_per_subject: 65 }, /history must be/],
    [{ max_age: '1h' }, /max_age .* number/],
    [{ description: 'x'.repeat(2000) }, /description must be/],
    [{ metadata: { a: 1 } }, /metadata must be/],
  ];
  for (const [config, words] of refusals)
    t.match((await sendRequest('STREAM.CREATE.KV_odd', config)).error?.description, words);
  for (const verb of ['INFO', 'UPDATE', 'DELETE'])
    t.match(await sendRequest(`STREAM.${verb}.KV_odd`), { error: { err_code: 10059 } }, verb);
  const nested = `{"metadata":{"a":${'['.repeat(20_000)}${']'.repeat(20_000)}}}`;
  t.match((await old.request('$JS.API.STREAM.CREATE.KV_odd', nested, { timeout })).string(), /metadata must be/);
  t.equal((await cluster.kvctl(['bucket', 'create', 'cache', '--max-bytes', '1MiB', '--evict'])).code, 0);
  t.match((await sendRequest('STREAM.UPDATE.KV_cache')).error?.description, /eviction policy/);
  t.match((await sendRequest('STREAM.DELETE.KV_carts')).error?.description, /leaderless/);
});
