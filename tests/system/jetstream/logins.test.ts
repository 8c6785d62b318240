/**
 * Goal: push and pull consumers work where NATS has TLS, accounts or an operator, and a user gets only the keys that it may read.
 * Method: one node for each kind of server, with client certificates and the permissions that `kvctl init --secure` grants.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { jetstream, jetstreamManager } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect, credsAuthenticator, type NatsConnection, type NodeConnectionOptions } from '@nats-io/transport-node';
import t, { type Test } from '#tap';
import { createAuthority, issueServerCertificate } from '../../../src/tools/security/certificates.js';
import { parseGrant } from '../../../src/tools/security/grants.js';
import { applicationPermissions, nodePermissions } from '../../../src/tools/security/permissions.js';
import { TestCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { JwtOperator } from '../../support/nats/credentials.js';
import { leafListen, type NatsServer } from '../../support/nats/nats-server.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const timeout = 60_000;
const roots = { cluster: 'test', subjectPrefix: 'kv', jetstreamDefault: true };
const permissions = {
  node: nodePermissions(roots),
  shop: applicationPermissions({ name: 'shop', grants: ['carts', 'orders'].map((name) => parseGrant(name)) }, roots),
  web: applicationPermissions({ name: 'web', grants: [parseGrant('carts.web.>')] }, roots),
};
type User = keyof typeof permissions;

const authority = await createAuthority('ca', Date.now());
// The JavaScript client checks the certificate of an IP address against `localhost`.
const { certificatePem, keyPem } = await issueServerCertificate(authority, ['127.0.0.1', 'localhost'], Date.now());
const directory = t.testdir({ 'ca.pem': authority.certificatePem, 'own.pem': certificatePem, 'own.key': keyPem });
const tls = {
  caFile: join(directory, 'ca.pem'),
  certFile: join(directory, 'own.pem'),
  keyFile: join(directory, 'own.key'),
};
const tlsConfig = `tls { cert_file: "${tls.certFile}", key_file: "${tls.keyFile}", ca_file: "${tls.caFile}", verify: true, timeout: 60 }`;

/** `logins` is the part of the server's configuration that has the users, and `login` the node's own. */
async function start(t: Test, logins: string, login: object) {
  const natsConfig = `${tlsConfig}\nleafnodes { ${leafListen}, ${tlsConfig} }\n${logins}`;
  const settings = ({ leafAddress }: NatsServer) => ({
    jetstreamDefault: true,
    jetstreamManagesBuckets: true,
    jetstreamLeafServers: [`tls://${leafAddress}`],
  });
  const cluster = await TestCluster.create({ inProcess: true, nodes: 1, shards: 1, natsConfig, settings });
  const connections: NatsConnection[] = [];
  t.teardown(async () => {
    await Promise.all(connections.map((connection) => connection.close()));
    await cluster.stop();
  });
  const servers = [cluster.nats.url];
  const nats = { servers, tls, inboxPrefix: '_INBOX.node', ...login };
  writeFileSync(cluster.configPath, JSON.stringify({ ...JSON.parse(readFileSync(cluster.configPath, 'utf8')), nats }));
  cluster.startNode('n1');
  const open = async (options: NodeConnectionOptions): Promise<NatsConnection> => {
    const connection = await connect({ servers, tls, timeout, ...options });
    connections.push(connection);
    return connection;
  };
  return { cluster, open };
}

/** Together the values exceed what a push consumer sends without an answer to flow control. */
const webKeys = Array.from({ length: 8 }, (_, at) => `web.${at}`);
const allKeys = ['office.a', ...webKeys];

async function fill(cluster: TestCluster, shop: NatsConnection): Promise<void> {
  for (const words of [logLines.servedWithoutDomain, logLines.consumersServed]) await cluster.untilLogged('n1', words);
  const kvm = new Kvm(jetstream(shop, { timeout }));
  const carts = await until('the bucket is created', () => kvm.create('carts'));
  for (const key of allKeys) await carts.put(key, Buffer.alloc(140_000));
}

/** The keys that a push consumer delivers, and those that a pull consumer does. */
async function keysRead(nats: NatsConnection, key: string, options: object = {}): Promise<readonly string[][]> {
  const js = jetstream(nats, { timeout, ...options });
  const pushed = await collect((await new Kvm(js).open('carts')).history({ key }));
  const consumer = await js.consumers.get('KV_carts', { filter_subjects: `$KV.carts.${key}` });
  const { num_pending: count } = await consumer.info(true);
  const pulled = await collect(consumer.fetch({ max_messages: count, expires: timeout }));
  return [pushed.map((entry) => entry.key), pulled.map(({ subject }) => subject.slice('$KV.carts.'.length))];
}

async function checkPermissions(t: Test, shop: NatsConnection, web: NatsConnection): Promise<void> {
  t.same(await keysRead(shop, '>'), [allKeys, allKeys]);
  t.same(await keysRead(web, 'web.>'), [webKeys, webKeys]);

  const denied = { message: /Permissions Violation for Publish/ };
  const carts = await new Kvm(jetstream(web, { timeout })).open('carts');
  const { consumers } = await jetstreamManager(web, { timeout });
  const pulling = (filter: string) => ({ name: 'own', ack_policy: 'none', filter_subject: filter }) as const;
  for (const key of ['>', '*.a', 'office.a']) {
    await t.rejects(carts.watch({ key }), denied, `a watch of ${key}`);
    await t.rejects(consumers.add('KV_carts', pulling(`$KV.carts.${key}`)), denied, `a pull consumer of ${key}`);
  }
  await t.rejects(consumers.add('KV_orders', pulling('$KV.orders.web.>')), denied, 'another bucket');
  for (const filter of ['all', '$KV.carts.>', '$KV.carts.office.>'])
    await t.rejects(
      web.request(`$JS.FC.KV_carts.own.1.${filter}`, '', { timeout }),
      denied,
      `flow control of ${filter}`,
    );
  const wider = JSON.stringify({ config: pulling('$KV.carts.>') });
  const response = await web.request('$JS.API.CONSUMER.CREATE.KV_carts.own.$KV.carts.web.>', wider, { timeout });
  t.match(response.json(), { error: { description: /did not match/ } }, 'a wider filter in the body');

  const acknowledged = { name: 'acknowledged', ack_policy: 'explicit', inactive_threshold: 600e9 } as const;
  await (await jetstreamManager(shop, { timeout })).consumers.add('KV_carts', acknowledged);
  const { reply = '' } = await shop.request('$JS.API.CONSUMER.MSG.NEXT.KV_carts.acknowledged', '', {
    timeout,
    noMux: true,
  });
  await t.rejects(web.request(reply, '+ACK', { timeout }), denied, "the acknowledgement of another user's message");
  await t.resolves(shop.request(reply, '+ACK', { timeout }));

  const watcher = shop.subscribe('_INBOX.app.shop.watcher', { max: 1 });
  const createDurable = (nats: NatsConnection) => {
    const config = { durable_name: 'w', deliver_subject: watcher.getSubject(), flow_control: true };
    const body = JSON.stringify({ stream_name: 'KV_orders', config });
    return nats.request('$JS.API.CONSUMER.DURABLE.CREATE.KV_carts.w', body, { timeout });
  };
  await t.rejects(createDurable(web), denied, 'a durable consumer, whose subject has no filter');
  await createDurable(shop);
  t.match(await collect(watcher), [{ subject: '$KV.carts.office.a' }], 'the bucket of the subject, not of the body');

  const ofShop = { name: 'shops', ack_policy: 'none', inactive_threshold: 600e9 } as const;
  await (await jetstreamManager(shop, { timeout })).consumers.add('KV_carts', ofShop);
  const pull = (nats: NatsConnection) =>
    nats.request('$JS.API.CONSUMER.MSG.NEXT.KV_carts.shops', '', { timeout, noMux: true });
  t.match(
    (await pull(web)).headers,
    { code: 400, description: /must have the inbox prefix/ },
    "another user's consumer",
  );
  t.equal((await pull(shop)).subject, '$KV.carts.office.a', 'which has lost nothing');
}

t.test('accounts with passwords', async (t) => {
  // Responses to another account go to subjects under `_R_`.
  const node = { ...permissions.node, publish: [...permissions.node.publish, '_R_.>', 'guest.>'] };
  const users = Object.entries({ ...permissions, node }).map(([user, own]) =>
    JSON.stringify({ user, password: user, permissions: own }),
  );
  const logins = `accounts {
    STORE {
      users: [${users.join('\n')}]
      exports: [{ service: "$JS.API.>", response_type: stream }, { service: "$JS.FC.>" }, { stream: "guest.>" }]
    }
    GUEST {
      users: [{ user: guest, password: guest }]
      imports: [
        { service: { account: STORE, subject: "$JS.API.>" }, to: "store.>" }
        { service: { account: STORE, subject: "$JS.FC.>" } }
        { stream: { account: STORE, subject: "guest.>" } }
      ]
    }
    OTHER { users: [{ user: other, password: other }] }
  }`;
  const { cluster, open } = await start(t, logins, { user: 'node', password: 'node' });
  const as = (user: string, inboxPrefix = `_INBOX.app.${user}`) => open({ user, pass: user, inboxPrefix });
  const [shop, web, guest, other] = [await as('shop'), await as('web'), await as('guest', 'guest'), await as('other')];
  const overheard = other.subscribe('>');
  await other.flush();
  await fill(cluster, shop);
  await checkPermissions(t, shop, web);
  t.same(await keysRead(guest, '>', { apiPrefix: 'store' }), [allKeys, allKeys], 'with the imports for JetStream');
  await other.flush();
  t.equal(overheard.getReceived(), 0, 'an account without imports gets nothing');
});

t.test('an operator with JWTs', async (t) => {
  const operator = new JwtOperator();
  const credentialsOf = (user: User): string =>
    operator.credentials(user, 0, {
      pub: { allow: permissions[user].publish },
      sub: { allow: permissions[user].subscribe },
      allowed_connection_types: user === 'node' ? ['STANDARD', 'LEAFNODE'] : ['STANDARD'],
    });
  const credentialsFile = join(directory, 'node.creds');
  writeFileSync(credentialsFile, credentialsOf('node'));
  // A JWT with all these permissions exceeds the usual length of a protocol line.
  const { cluster, open } = await start(t, `max_control_line: 65536\n${operator.serverConfig}`, { credentialsFile });
  const as = (user: User) =>
    open({ authenticator: credsAuthenticator(Buffer.from(credentialsOf(user))), inboxPrefix: `_INBOX.app.${user}` });
  const [shop, web] = [await as('shop'), await as('web')];
  await fill(cluster, shop);
  await checkPermissions(t, shop, web);
});
