/** Goal: without a domain, a JetStream KV program has the rights of its login, and cannot remove its bucket. */
import t from '#tap';
import { loadClientConfig, loadConfig } from '../../../src/protocol/config/index.js';
import { connectNats, LeafLink } from '../../../src/protocol/transport/index.js';
import { collect } from '../../support/collect.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

const apps = ['--app', 'shop:orders', '--app', 'web:carts.web.>'];
const cluster = await SecureCluster.start([...apps, '--jetstream-default'], ['--shards', '2']);
t.teardown(() => cluster.stop());
const refused = { code: 'PERMISSIONS_VIOLATION' };
const open = async (user: string, bucket: string) =>
  (await cluster.connectAs(user)).jetstream({ timeout: 20_000 }).views.kv(bucket);

t.test('a program reaches only its own keys', async (t) => {
  await until('a node serves', () =>
    open('app-shop', 'orders').then(
      () => true,
      () => false,
    ),
  );
  const orders = await open('app-shop', 'orders');
  await orders.put('a', 'own');
  t.equal((await orders.get('a'))?.string(), 'own');
  t.same(await collect(orders.keys()), ['a']);
  const pulling = await (await cluster.connectAs('app-shop')).jetstream({ timeout: 20_000 }).consumers.get('KV_orders');
  t.equal((await pulling.next())?.subject, '$KV.orders.a');
  await t.rejects(orders.destroy(), { message: /jetstreamManagesBuckets/i });
  await t.rejects(open('app-shop', 'carts'), refused);
  const carts = await open('app-web', 'carts');
  await carts.put('web.a', 'own');
  await t.rejects(carts.put('office.a', 'other'), refused);
  await t.rejects(carts.get('office.a'), refused);
});

t.test('only nodes may connect to the leafnode port', async (t) => {
  const { jetstreamLeafServers: servers = [] } = loadConfig(cluster.configOf('cluster'));
  const problemOf = async (config: string): Promise<string | undefined> => {
    const options = { ...loadClientConfig(config).nats, name: 'test' };
    const bus = await connectNats(options, ['client']);
    let leaf: LeafLink | undefined;
    const problem = await new Promise<string | undefined>((resolve) => {
      leaf = new LeafLink({ ...options, servers }, bus, resolve);
    });
    await leaf?.close();
    await bus.close();
    return problem;
  };
  t.equal(await problemOf(cluster.configOf('cluster')), undefined);
  for (const user of ['app-shop', 'admin'])
    t.match(await problemOf(cluster.configOf(user)), /refused the log-in/, user);
});
