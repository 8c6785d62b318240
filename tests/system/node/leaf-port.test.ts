/**
 * Goal: a node reports its open leafnode port and keeps serving, also to clients behind another leaf node.
 * Method: one node at a hub, which isolates its leaf nodes if its version can, and an edge server without a login.
 */
import { jetstream } from '@nats-io/jetstream';
import { Kvm } from '@nats-io/kv';
import { connect } from '@nats-io/transport-node';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { leafListen, startNatsServer } from '../../support/nats/nats-server.js';
import { hasNatsVersion } from '../../support/nats/nats-version.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const isolation = hasNatsVersion('2.12.0') ? ', isolate_leafnode_interest: true' : '';
const cluster = await readyCluster(t, {
  nodes: 1,
  shards: 1,
  inProcess: true,
  natsConfig: `authorization { users: [{ user: node, password: secret }] }
    no_auth_user: node
    leafnodes { ${leafListen}${isolation} }`,
  settings: ({ url, leafAddress }) => ({
    nats: { servers: [url.replace('//', '//node:secret@')] },
    jetstreamDomain: 'store',
    jetstreamLeafServers: [`nats://${leafAddress}`],
  }),
});
const leafUrl = `nats://${cluster.nats.leafAddress}`;

t.test('an open port is a warning in the log and in kvctl status', async (t) => {
  const warning = `the leafnode port ${leafUrl} accepts`;
  await cluster.untilLogged('n1', warning);
  t.match(await until('the cluster is healthy', () => cluster.output('status')), `warning: n1: ${warning}`);
  const { nodes } = JSON.parse((await cluster.kvctl(['status', '--output', 'json'])).stdout.toString());
  t.same(nodes[0].openLeafPorts, [leafUrl]);
});

t.test('a client behind another leaf node reads more than flow control lets pass unconfirmed', async (t) => {
  const edge = await startNatsServer(`leafnodes { remotes: [{ url: "${leafUrl}" }] }`);
  t.teardown(() => edge.stop());
  const nats = await connect({ servers: edge.url });
  t.teardown(() => nats.close());
  await cluster.untilLogged('n1', logLines.consumersServed);
  const bucket = await new Kvm(jetstream(nats, { domain: 'store', timeout: 60_000 })).open('default');
  const keys = [...'abcdefgh'];
  await until('the edge reaches the node', () => bucket.status());
  for (const key of keys) await bucket.put(key, Buffer.alloc(140_000));
  const read: string[] = [];
  for await (const { key } of await bucket.history()) read.push(key);
  t.same(read.sort(), keys);
});

t.test('a refused leaf login makes the verdict degraded', async (t) => {
  const refused = await readyCluster(t, {
    nodes: 1,
    shards: 1,
    inProcess: true,
    natsConfig: `leafnodes { ${leafListen}, authorization { user: leaf, password: right } }`,
    settings: ({ leafAddress }) => ({
      jetstreamDomain: 'store',
      jetstreamLeafServers: [`nats://leaf:mistyped@${leafAddress}`],
    }),
  });
  await refused.untilLogged('n1', 'JetStream consumers cannot be served');
  const { code, stdout } = await refused.kvctl(['status', '--check']);
  t.equal(code, 1);
  t.match(stdout.toString(), /^Degraded: n1 .* JetStream consumers\..*\nproblem: n1 cannot serve/s);
  t.notMatch(stdout.toString(), 'mistyped');
});
