/**
 * Goal: what the configuration promises and a node does not serve fails `status --check`, and shows in the metrics. Only
 * a node that alone is at fault is not ready.
 * Method: each node has its own login, whose permissions a reload of nats-server narrows.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { reasonsNotReady } from '../../../src/kvd/daemon/http-endpoints.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { readyCluster } from '../../support/cluster.js';
import { natsConfigWith, untilStatusSays, userEntry } from '../../support/real-cluster/two-clusters.js';
import { until } from '../../support/until.js';

const ids = ['n1', 'n2', 'n3'];
const natsConfigDenying = (...deniedIds: string[]): string =>
  natsConfigWith(
    ...ids.map((id) => userEntry(id, { subscribe: { deny: [deniedIds.includes(id) ? 'kv.>' : 'other'] } } as never)),
  );
const loginArgsOf = (id: string) => ['--set', `nats.user=${id}`, '--set', 'nats.password=secret'];

t.test('nodes that may not subscribe to the public subjects', async (t) => {
  const nodeArgs = Object.fromEntries(ids.map((id) => [id, loginArgsOf(id)]));
  const cluster = await readyCluster(t, { inProcess: true, shards: 1, nodeArgs, natsConfig: natsConfigDenying() });
  const client = await cluster.client();
  const untilUnready = (expected: string) =>
    until(`the nodes that are not ready are "${expected}"`, async () => {
      const statuses = await Promise.all(ids.map((id) => client.admin.nodeStatus(id)));
      return (
        statuses.flatMap((status) => (reasonsNotReady(status).length > 0 ? status.nodeId : [])).join() === expected
      );
    });

  cluster.nats.reload(natsConfigDenying('n2'));
  t.equal(await untilStatusSays(cluster, 'problem: n2 does not serve kv.'), 1);
  t.match(await client.admin.metrics('n2'), /^ringraft_api_unserved\{.*cause="denied".*\} 1$/m);
  await untilUnready('n2');

  cluster.nats.reload(natsConfigDenying('n1', 'n2'));
  t.equal(await untilStatusSays(cluster, 'Degraded: n1 and n2 do not serve'), 1);
  await untilUnready('');

  cluster.nats.reload(natsConfigDenying(...ids));
  t.equal(await untilStatusSays(cluster, 'Degraded: n1, n2 and n3 do not serve all requests of applications'), 1);
  await untilUnready('');

  cluster.nats.reload(natsConfigDenying());
  t.equal(await untilStatusSays(cluster, 'Healthy'), 0);
});

t.test('a node whose subscriptions exceed the limit of NATS', async (t) => {
  const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig: 'max_subscriptions: 30' });
  t.equal(await untilStatusSays(cluster, 'Raise max_subscriptions'), 1);
});

t.test('a node that leaves the default subjects to a real JetStream', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-unserved-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const natsConfig = `jetstream { store_dir: ${JSON.stringify(directory)} }`;
  const settings = { jetstreamDefault: true };
  const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig, settings });
  t.equal(await untilStatusSays(cluster, "n1 does not serve JetStream's default subjects"), 1);
});

t.test('a mapping of NATS that takes the public subjects', async (t) => {
  const natsConfig = 'mappings { "other.>": "elsewhere.>" }';
  const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig });
  t.equal(await untilStatusSays(cluster, 'Healthy'), 0);
  cluster.nats.reload(natsConfig.replace('other', 'kv'));
  t.equal(await untilStatusSays(cluster, 'warning: no node responds on kv.batch.default'), 0);
});

t.test('an administrator who may not use the public subjects still gets Healthy', async (t) => {
  for (const denied of ['kv.>', '$SRV.>']) {
    const natsConfig = `authorization { users: [{ user: a, password: b, permissions: { publish: { deny: "${denied}" } } }] }\nno_auth_user: a`;
    const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig });
    t.equal(await untilStatusSays(cluster, 'Healthy'), 0);
  }
});

t.test('status needs only one connection', async (t) => {
  const cluster = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1, natsConfig: 'max_connections: 16' });
  const connect = () => connectNats({ servers: [cluster.nats.url], name: 'idle', connectTimeoutMs: 1000 }, ['client']);
  const buses = [await until('one connection is open', connect)];
  t.teardown(() => Promise.all(buses.map((bus) => bus.close())));
  const fill = async (): Promise<never> => {
    for (;;) buses.push(await connect());
  };
  await t.rejects(fill(), { code: 'UNREACHABLE' });
  await buses.pop()?.close();
  t.equal(await untilStatusSays(cluster, 'Healthy'), 0);
});
