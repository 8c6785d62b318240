/** Goal: one kvd runs several nodes, their number changes between starts, and no key is lost. */
import t from '#tap';
import { kvdPath, readyCluster, runProgram } from '../../../support/cluster.js';
import { hangTimeoutMs, keys, untilSpread, valuesIn } from '../../../support/real-cluster/process-fixture.js';
import { until } from '../../../support/until.js';

t.test('one node grows to three, and shrinks to one again', async (t) => {
  const cluster = await readyCluster(t, { nodes: 1, shards: 6 });
  const client = await cluster.client(hangTimeoutMs);
  await Promise.all(keys.map((key) => client.put('default', key, key)));
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);

  cluster.startNode('n1', ['--processes', '3', '--http', '0', '--memory', '800MiB']);
  await untilSpread(client, 'n1@n1 n1-p2@n1 n1-p3@n1');
  t.same(await valuesIn(client), keys);
  const url = /"url":"([^"]+)"/.exec(cluster.logOf('n1'))?.[1];
  const isReady = async (): Promise<boolean> => (await (await fetch(`${url}/readyz`)).text()) === 'ok\n';
  await until('all are ready', isReady);
  await until('each tells of its third of the memory', async () => {
    const text = await (await fetch(`${url}/metrics`)).text();
    return text.match(/^ringraft_memory_bound_bytes\{.*\} 251658240$/gm)?.length === 3;
  });

  const pidOf = async (id: string): Promise<number> => (await client.admin.nodeStatus(id, 2000)).pid;
  const { pid } = await client.admin.nodeStatus('n1-p2', hangTimeoutMs);
  process.kill(pid, 'SIGKILL');
  await until('n1-p2 is back', async () => (await pidOf('n1-p2')) !== pid && (await isReady()));
  const second = await runProgram(kvdPath, ['--config', cluster.configPath, '--node', 'n1', '--processes', '4']);
  t.equal(second.code, 3, 'a second kvd finds the directories taken');
  // The children share its output, which is closed when the last of them has ended.
  await cluster.signal('n1', 'SIGKILL');
  t.equal(cluster.logOf('n1').match(/the process that started this one has ended/g)?.length, 3);

  cluster.startNode('n1');
  await untilSpread(client, 'n1@n1');
  await until('both have left', () => cluster.logOf('n1').match(/has left the cluster/g)?.length === 2);
  t.same(await valuesIn(client), keys);
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);

  cluster.startNode('n1', ['--processes', '2']);
  await untilSpread(client, 'n1@n1 n1-p2@n1');
  t.same(await valuesIn(client), keys, 'one that has left comes again');
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);
});
