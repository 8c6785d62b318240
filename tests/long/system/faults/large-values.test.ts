/**
 * Goal: values in value files survive kills, a node's join and a backup like any others, and their space is reclaimed.
 * Method: a real cluster. Every key is read back after each step.
 */
import { join } from 'node:path';
import t from '#tap';
import { readyCluster } from '../../../support/cluster.js';
import { mebibyte, settings, valueFileFixture } from '../../../support/real-cluster/value-file-fixture.js';
import { until } from '../../../support/until.js';

const cluster = await readyCluster(t, { shards: 4, settings });
const { client, writeAll, wrongKeys, bytesOf, isIntact } = await valueFileFixture(cluster, 400);

await t.test('repeatedly overwritten values take bounded space, and survive a kill of all nodes', async (t) => {
  for (let left = 6; left > 0; left--) await writeAll();
  await Promise.all(cluster.nodeIds.map((node) => cluster.signal(node, 'SIGKILL')));
  for (const node of cluster.nodeIds) cluster.startNode(node);
  await cluster.untilLed();
  t.same(await wrongKeys(), []);
  await until('the files are small again', async () => cluster.nodeIds.every((node) => bytesOf(node) <= 64 * mebibyte));
  const { counters } = await client.admin.nodeStatus('n1');
  t.ok((counters.valueFileBytes ?? 0) > 15 * mebibyte, 'the status tells of the files');
});

await t.test('a joining node stores the values in its own value files', async (t) => {
  cluster.joinNode('n4', ['--zone', 'z4']);
  await until('n4 has its values', async () => bytesOf('n4') > 5 * mebibyte && (await isIntact('n4')));
  t.same(await wrongKeys(), []);
});

await t.test('a backup includes large values, and removing their bucket frees their space', async (t) => {
  const directory = join(cluster.directory, 'backups');
  await cluster.output('backup', 'create', directory);
  await cluster.output('bucket', 'rm', 'default', '--yes');
  await until('the space is free', async () => ['n1', 'n2', 'n3', 'n4'].every((node) => bytesOf(node) < 9 * mebibyte));
  await cluster.output('backup', 'restore', directory, 'default', '--as', 'restored');
  t.same(await wrongKeys('restored'), []);
});
