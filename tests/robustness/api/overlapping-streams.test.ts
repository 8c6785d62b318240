/**
 * Goal: a JetStream stream over the store's subjects, which acknowledges every request before the store can respond, is
 * reported by name, and blocks neither a node nor `kvctl`. Method: such a stream is created before the node starts.
 */
import { join } from 'node:path';
import t from '#tap';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { TestCluster } from '../../support/cluster.js';
import { untilStatusSays } from '../../support/real-cluster/two-clusters.js';

t.test("a stream that captures the store's subjects is named", async (t) => {
  const cluster = await TestCluster.create({ nodes: 1, shards: 1, inProcess: true });
  t.teardown(() => cluster.stop());
  await cluster.nats.stop();
  cluster.nats.reload(`jetstream { store_dir: "${join(cluster.directory, 'streams')}" }`);
  await cluster.nats.start();
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'test' }, ['client']);
  t.teardown(() => bus.close());
  const made = new Promise<string>((resolve) => {
    bus.subscribe('client', 'made', ({ payload }) => resolve(payload.toString()));
  });
  const stream = { name: 'AUDIT', subjects: ['kv.>', '_kv.test.map'], storage: 'memory' };
  bus.publish('client', '$JS.API.STREAM.CREATE.AUDIT', Buffer.from(JSON.stringify(stream)), { replyTo: 'made' });
  t.match(await made, '"name":"AUDIT"');

  cluster.startNode('n1');
  for (const subject of ['kv.>', '_kv.test.>']) {
    const warning = `the JetStream stream AUDIT answers requests to ${subject} instead of the store`;
    await cluster.untilLogged('n1', warning);
  }
  t.equal((await cluster.kvctl(['put', 'k', 'v'])).code, 0);
  t.equal((await cluster.kvctl(['get', 'k'])).stdout.toString(), 'v');
  t.equal(
    await untilStatusSays(cluster, 'problem: the JetStream stream AUDIT answers requests to kv.batch.default'),
    1,
  );

  await cluster.signal('n1', 'SIGTERM');
  const { code, stderr } = await cluster.kvctl(['-t', '3s', 'get', 'k']);
  t.equal(code, 1);
  t.match(stderr, 'only the JetStream stream AUDIT responded: remove _kv.test.map from its subjects');
});
