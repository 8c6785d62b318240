/**
 * Goal: one kvd runs several nodes and loses no key; a node with a memory limit refuses writes and recovers. Method:
 * real processes.
 */
import t from '#tap';
import { allocatorEnv } from '../../../src/tools/local-cluster/processes.js';
import { readyCluster, TestCluster } from '../../support/cluster.js';
import { hangTimeoutMs, keys, untilSpread, valuesIn } from '../../support/real-cluster/process-fixture.js';
import { until } from '../../support/until.js';

t.test('one machine bootstraps three replicas, and another joins with two processes', async (t) => {
  const nodes = ['n1', 'n1-p2', 'n1-p3'].map((id) => ({ id, host: 'a' }));
  const cluster = await TestCluster.create({ nodes: 1, shards: 4, settings: { nodes, replication: 3 } });
  t.teardown(() => cluster.stop());
  cluster.startNode('n1', ['--processes', '3']);
  await cluster.untilLed();
  const client = await cluster.client(hangTimeoutMs);
  await Promise.all(keys.map((key) => client.put('default', key, key)));
  cluster.joinNode('n2', ['--host', 'b', '--processes', '2']);
  await untilSpread(client, 'n1@a n1-p2@a n1-p3@a n2@b n2-p2@b');
  t.same(await valuesIn(client), keys);
  process.kill((await client.admin.nodeStatus('n2-p2', hangTimeoutMs)).pid, 'SIGTERM');
  t.equal(await cluster.signal('n2', 'SIGTERM'), 0, 'a signal for each process, as systemd sends them, counts once');
});

t.test('a node with a memory limit responds BUSY to excess load, and eventually accepts all of it', async (t) => {
  const cluster = await readyCluster(t, {
    nodes: 1,
    shards: 4,
    settings: { memory: '192MiB' },
    environment: allocatorEnv,
  });
  const client = await cluster.client(hangTimeoutMs);
  const value = Buffer.alloc(400_000, 'large');
  const refusals = async (): Promise<number> =>
    (await client.admin.nodeStatus('n1', hangTimeoutMs)).counters.memoryRefusals ?? 0;
  await until('a write is refused', async () => {
    await Promise.all(keys.map((key) => client.put('default', key, value)));
    return (await refusals()) > 0;
  });
  for (const key of keys) t.ok((await client.get('default', key))?.value.equals(value));
  await until('a write is taken at once', async () => {
    const refused = await refusals();
    await client.put('default', 'after', value);
    return (await refusals()) === refused;
  });
});
