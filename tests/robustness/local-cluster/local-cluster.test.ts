/** Goal: `kvctl up` starts a local cluster, its nodes are stopped and started one by one, and its data outlive `kvctl down`. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'nats';
import t from '#tap';
import { kvctlPath, runProgram } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { kvctl } from '../../support/kvctl.js';
import { until } from '../../support/until.js';

t.test('up, status and down: a local cluster from a directory with a space', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft local '));
  const configPath = join(directory, 'cluster.config.json');
  writeFileSync(configPath, JSON.stringify({ cluster: 'test', shards: 1, replication: 1, nodes: [{ id: 'n1' }] }));
  const args = ['--config', configPath, '--state-dir', join(directory, 'local state')];
  const local = (...words: string[]) => kvctl([...args, ...words]);
  t.teardown(async () => {
    await local('down');
    rmSync(directory, { recursive: true, force: true });
  });
  // As a process: the nodes must outlive it.
  const up = await runProgram(kvctlPath, [...args, 'up', '--nodes', '3', '--shards', '4']);
  t.equal(up.code, 0, up.stderr);
  t.match(up.stdout.toString(), /^nats:\/\/127\.0\.0\.1:\d+\n$/);
  t.equal((await local('up')).code, 0, 'up again says that it runs');
  t.equal((await local('put', 'k', 'v', '-t', '60s')).code, 0, 'the local cluster is found');
  const nats = await connect({ servers: up.stdout.toString().trim() });
  t.teardown(() => nats.close());
  const orders = await nats.jetstream({ timeout: 60_000 }).views.kv('orders', { timeout: 60_000 });
  await orders.put('a', '1');
  t.same(await collect(orders.keys()), ['a'], 'JetStream KV clients are served, though the file does not mention them');
  await nats.close();
  // A new cluster may still be moving its leaders.
  const status = await until('status succeeds', async () => {
    const result = await local('status', '--check', '-o', 'json');
    return result.code === 0 && result;
  });
  t.match(JSON.parse(status.stdout.toString()), { healthy: true, nodes: [{ id: 'n1' }, { id: 'n2' }, { id: 'n3' }] });
  // A node that stalls for two seconds is listed as silent.
  const listed = () =>
    until('no node is silent', async () => {
      const { stdout } = await local('node', 'ls', '-o', 'json');
      const { nodes } = JSON.parse(stdout.toString()) as { nodes: { id: string; state: string }[] };
      return nodes.every(({ state }) => state !== 'silent') && nodes.map(({ id, state }) => `${id} ${state}`);
    });
  const stopped = await local('node', 'stop', 'n2');
  t.equal(stopped.code, 0, stopped.stderr);
  t.equal((await local('node', 'stop', 'n3', '--kill')).code, 0);
  t.same(await listed(), ['n1 up', 'n2 down', 'n3 down']);
  const started = await local('node', 'start', 'n2');
  t.equal(started.code, 0, started.stderr);
  t.same(await listed(), ['n1 up', 'n2 up', 'n3 down']);
  const revived = await local('up');
  t.equal(revived.code, 0, revived.stderr);
  t.match(revived.stderr, 'starting n3 again');
  t.same(await listed(), ['n1 up', 'n2 up', 'n3 up']);
  t.equal((await local('down')).code, 0);
  t.match((await local('down')).stderr, 'no local cluster');
  t.equal((await local('up', '--nodes', '3', '--shards', '4')).code, 0);
  t.equal((await local('get', 'k', '-t', '60s')).stdout.toString(), 'v', 'the data outlive the processes');
});
