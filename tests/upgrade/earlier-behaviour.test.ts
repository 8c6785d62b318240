/**
 * Goal: where this build differs from a release on purpose, the steps in CHANGELOG.md give the earlier behaviour.
 * `system/client/kv-settings` has the same for `markerTTL`.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { readyCluster } from '../support/cluster.js';
import { kvctl } from '../support/kvctl.js';
import { inDirectory } from '../support/temporary-directory.js';
import { until } from '../support/until.js';

t.test('a secured directory can do without a leafnode port', (t) =>
  inDirectory('leafless', async (keys) => {
    const read = (name: string): string => readFileSync(join(keys, name), 'utf8');
    const remove = (name: string, field: string): void =>
      writeFileSync(join(keys, name), JSON.stringify({ ...JSON.parse(read(name)), [field]: undefined }));
    const hasLeafPort = () => [
      /^leafnodes/m.test(read('nats-server.conf')),
      /LeafServers/.test(read('cluster.config.json')),
    ];
    t.equal((await kvctl(['init', '--secure', keys])).code, 0);
    t.same(hasLeafPort(), [true, true]);
    remove('security.json', 'leafPort');
    remove('cluster.config.json', 'jetstreamLeafServers');
    t.equal((await kvctl(['init', '--secure', keys, '--renew-certificate'])).code, 0);
    t.same(hasLeafPort(), [false, false]);
  }),
);

t.test('--id restores the newest backup of any cluster', async (t) => {
  const cluster = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
  const directory = join(cluster.directory, 'backups');
  const earlier = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
  await earlier.output('put', 'k', 'v');
  for (const source of [earlier, cluster]) await source.output('backup', 'create', directory);
  t.equal((await cluster.kvctl(['backup', 'restore', directory])).code, 4);
  const { backups } = JSON.parse(await cluster.output('backup', 'ls', directory, '-o', 'json'));
  t.equal((await cluster.kvctl(['backup', 'restore', directory, '--id', backups.at(-1).id])).code, 0);
  t.equal((await cluster.kvctl(['get', 'k'])).code, 3);
});

t.test('a drained node that is stopped fails only a `node ready` that names it', async (t) => {
  const cluster = await readyCluster(t, { nodes: 2, shards: 1, settings: { replication: 1 }, inProcess: true });
  await cluster.output('node', 'drain', 'n2', '--wait');
  await cluster.signal('n2', 'SIGTERM');
  const codeOf = async (...args: string[]) => (await cluster.kvctl(args)).code;
  await until('the cluster is ready without n2', async () => (await codeOf('node', 'ready')) === 0);
  await until('the cluster is healthy without n2', async () => (await codeOf('status')) === 0);
  t.equal(await codeOf('node', 'ready', 'n1', 'n2'), 1);
});
