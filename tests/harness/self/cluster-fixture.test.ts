/** Goal: the fixture's emulated kill is a crash and no graceful stop, and a node's unexpected exit fails its test. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'nats';
import t from '#tap';
import { TestCluster } from '../../support/cluster.js';
import { checkSettled } from '../../support/real-cluster/settled.js';
import { until } from '../../support/until.js';

t.test('a killed node in this process sends nothing more, and keeps only what it had written', async (t) => {
  const cluster = await TestCluster.create({ inProcess: true, shards: 1 });
  t.teardown(() => cluster.stop());
  const nodes = cluster.nodeIds.map((id) => cluster.startNode(id));
  await cluster.untilSettled();
  await cluster.output('put', 'key', 'acknowledged');
  const nats = await connect({ servers: cluster.nats.url });
  t.teardown(() => nats.close());

  await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));
  const late = join(cluster.dataDirectoryOf('n1'), 'late');
  writeFileSync(late, '');
  const everything = nats.subscribe('>');
  await Promise.all(nodes.map(({ exited }) => exited));
  await nats.flush();
  t.equal(everything.getReceived(), 0);
  everything.unsubscribe();
  t.notOk(existsSync(late));

  for (const id of cluster.nodeIds) cluster.startNode(id);
  await cluster.untilSettled();
  t.equal(await cluster.output('get', 'key'), 'acknowledged');
});

for (const [kind, inProcess] of [
  ['a process', []],
  ['in this process', true],
] as const) {
  t.test(`a node that fails ends every wait and fails the teardown: ${kind}`, async (t) => {
    const cluster = await TestCluster.create({ inProcess, nodes: 1 });
    mkdirSync(cluster.dataDirectoryOf('n1'), { recursive: true });
    writeFileSync(join(cluster.dataDirectoryOf('n1'), 'identity.json'), 'damaged');
    cluster.startNode('n1');
    const crash = { message: /^n1 exited unexpectedly:\n.*identity\.json/s };
    await t.rejects(cluster.untilSettled(), crash);
    await t.rejects(cluster.stop(), crash);
  });
}

t.test('a cluster has not settled while a node lacks the newest map', async (t) => {
  const cluster = await TestCluster.start({ inProcess: true, shards: 1 });
  t.teardown(() => cluster.stop());
  const client = await cluster.client();
  const mapEpoch = client.admin.mapEpoch.bind(client.admin);
  client.admin.mapEpoch = async (id) => (id === 'n2' ? 0 : mapEpoch(id));
  const reason = await until('nothing else is unsettled', () =>
    checkSettled(client).then(
      () => 'settled',
      ({ message }: Error) => message.startsWith('n2 lacks') && message,
    ),
  );
  t.equal(reason, "n2 lacks the manager's map");
});
