/**
 * Goal: large values go to value files, and survive damaged and missing files. Method: a real cluster; after each step every key is read back.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { mebibyte, settings, valueFileFixture } from '../../support/real-cluster/value-file-fixture.js';
import { until } from '../../support/until.js';

/** Half of the values do not compress, and those take 3.6 MiB. */
const keys = 80;
const minFileBytes = 3 * mebibyte;
const cluster = await readyCluster(t, { inProcess: true, shards: 3, settings });
const { client, writeAll, wrongKeys, filesOf, bytesOf, isIntact } = await valueFileFixture(cluster, keys);

await t.test('every node keeps large values in files', async (t) => {
  await writeAll();
  t.same(await wrongKeys(), []);
  await until('every node has them in files', () => cluster.nodeIds.every((node) => bytesOf(node) > minFileBytes));
});

await t.test('a node whose files have flipped bits returns no wrong value, and is repaired', async (t) => {
  await cluster.signal('n2', 'SIGTERM');
  for (const path of filesOf('n2')) {
    const bytes = readFileSync(path);
    for (let at = 1000; at < bytes.length; at += 50_000) bytes[at] = (bytes[at] as number) ^ 4;
    writeFileSync(path, bytes);
  }
  cluster.startNode('n2');
  // The manager may have given its shards to other nodes meanwhile.
  await until('n2 leads a shard', () => client.admin.transferLeader(1, 'n2', 3000).then(() => true));
  t.same(await wrongKeys(), []);
  await until('n2 is repaired', async () => (await isIntact('n2')) && /damaged/.test(cluster.logOf('n2')));
});

await t.test('a node that lacks its files rebuilds its state', async (t) => {
  await cluster.signal('n3', 'SIGTERM');
  for (const path of filesOf('n3')) rmSync(path);
  cluster.startNode('n3');
  await until('n3 has its values again', async () => (await isIntact('n3')) && bytesOf('n3') > minFileBytes);
  t.match(cluster.logOf('n3'), /\.values is missing/);
  await cluster.signal('n1', 'SIGKILL');
  t.same(await wrongKeys(), []);
});
