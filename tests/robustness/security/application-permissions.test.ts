/**
 * Goal: an application can do with its keys what an administrator can do with all keys, on a NATS server that restricts
 * it to them. Method: `kvctl init --secure` writes one application with a whole bucket and one with a key prefix. Both,
 * and an administrator with the direct client, run the same checks on one cluster.
 */
import t from '#tap';
import { connectRequests } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { loadClientConfig } from '../../../src/protocol/config/index.js';
import { type Bus, connectNats } from '../../../src/protocol/transport/index.js';
import {
  anyBucketChecks,
  anyKeyChecks,
  type KeyClientCheck,
  keyClientChecks,
} from '../../support/checks/key-client-checks.js';
import { versionChecks } from '../../support/checks/version-checks.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';

const cluster = await SecureCluster.start(
  ['--app', 'shop:orders', '--app', 'web:carts.web.>'],
  ['--nodes', '1', '--shards', '4'],
);
for (const bucket of ['orders', 'carts']) await cluster.output('bucket', 'config', bucket, '--history', '3');
const clients: KeyClient[] = [];

type Checks = Readonly<Record<string, KeyClientCheck>>;
type Outcome = readonly [title: string, run: () => Promise<void>];

const busOf = (user: string): Promise<Bus> => {
  const { nats } = loadClientConfig(cluster.configOf(user));
  return connectNats({ ...nats, name: user }, ['client']);
};

/** Long enough to distinguish a response from a timeout. */
const timeoutMs = 120_000;

async function application(name: string): Promise<KeyClient> {
  const client = connectRequests(await busOf(`app-${name}`), { prefix: 'kv', ownsBus: true, timeoutMs });
  clients.push(client);
  return client;
}

/** Each check with keys of its own below `root`. */
const outcomesOf = (client: KeyClient, checks: Checks, bucket: string, root: string): readonly Outcome[] =>
  Object.entries(checks).map(([title, check], at) => [title, () => check(client, bucket, `${root}${at}.`)]);

t.test('an administrator with the direct client', async (t) => {
  const client = await connectClient(await busOf('admin'), { cluster: 'main', ownsBus: true, timeoutMs });
  clients.push(client);
  const checks = { ...keyClientChecks, ...anyKeyChecks, ...anyBucketChecks, ...versionChecks };
  for (const [title, run] of outcomesOf(client, checks, 'orders', 'admin.')) await t.resolves(run(), title);
});

t.test('an application with a whole bucket', async (t) => {
  const client = await application('shop');
  const checks = { ...keyClientChecks, ...anyKeyChecks, ...versionChecks };
  for (const [title, run] of outcomesOf(client, checks, 'orders', 'shop.')) await t.resolves(run(), title);
});

t.test('an application with a key prefix', async (t) => {
  const client = await application('web');
  const checks = { ...keyClientChecks, ...versionChecks };
  for (const [title, run] of outcomesOf(client, checks, 'carts', 'web.')) await t.resolves(run(), title);
  for (const key of ['web.*', 'web.a.>', 'web.Zürich', 'web."quoted"', 'web.back\\slash', 'web.\u0001']) {
    await client.put('carts', key, key);
    t.equal((await client.get('carts', key))?.value.toString(), key);
  }
});

t.test('a forbidden request is DENIED without waiting for its timeout', async (t) => {
  const [shop, web] = [await application('shop'), await application('web')];
  const denied = { code: 'DENIED', happened: 'no' };
  await t.rejects(shop.get('carts', 'web.1'), denied);
  await t.rejects(shop.put('carts', 'web.1', 'x'), denied);
  await t.rejects(shop.count('carts'), denied);
  await t.rejects(shop.scan('default')[Symbol.asyncIterator]().next(), denied);
  t.match(await shop.getMany('carts', ['web.1', 'web.2']), [{ error: denied }, { error: denied }]);
  for (const key of ['office.1', 'web', 'webshop.1', 'office."1"']) {
    await t.rejects(web.get('carts', key), denied, key);
    await t.rejects(web.put('carts', key, 'x'), denied, key);
  }
  await t.rejects(web.get('carts', 'web.a b'), { ...denied, message: /whitespace/ });
  await t.rejects(web.put('carts', 'web.1', 'x', { ifValue: Buffer.from('y') }), { ...denied, message: /ifValue/ });
  await t.rejects(web.count('carts'), { ...denied, message: /whole tokens/ });
  await t.rejects(web.count('carts', { prefix: Buffer.from('web') }), denied);
  t.equal(typeof (await web.count('carts', { prefix: Buffer.from('web.') })), 'number');
  t.match(await web.getMany('carts', ['web.none', 'office.1']), [{ ok: true }, { error: denied }]);
});

t.test('what was started is stopped', async (t) => {
  await Promise.all(clients.map((client) => client.close()));
  await t.resolves(cluster.stop());
});
