/**
 * Goal: released nodes of a lost cluster change nothing in a new cluster with the same name and node names.
 * Method: a majority of the old nodes returns with its disks, and must withdraw.
 */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import type { StrayNode } from '../../src/protocol/wire/index.js';
import { TestCluster } from '../support/cluster.js';
import { TestProcess } from '../support/test-process.js';
import { until } from '../support/until.js';
import { untilLevel } from './feature-level.js';
import { lastRelease, releasedBuild } from './releases.js';

async function untilWithdrawn(cluster: TestCluster): Promise<void> {
  await until('both old nodes have withdrawn', async () => {
    const { stdout } = await cluster.kvctl(['status', '-o', 'json']);
    const strays: readonly StrayNode[] = JSON.parse(stdout.toString()).strays;
    return strays.filter(({ state }) => state === 'withdrawn').length === 2;
  });
}

t.test(`a majority of a lost cluster of release ${lastRelease.version} returns`, async (t) => {
  const { kvd, level } = await releasedBuild(lastRelease);
  const cluster = await TestCluster.start({ kvd, shards: 1, inProcess: true });
  t.teardown(() => cluster.stop());
  const oldClient = await cluster.client();
  await untilLevel(cluster, oldClient, level);
  await oldClient.put('default', 'owner', 'old');
  await oldClient.admin.manage({ op: 'removeBucket', name: 'other' });
  for (let maxMoves = 11; maxMoves < 30; maxMoves++)
    await oldClient.admin.manage({ op: 'settings', set: { maxMoves } });
  await oldClient.admin.manage({ op: 'settings', set: { downAfterMs: 1000 } });
  await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));
  const lost = join(cluster.directory, 'lost');
  renameSync(join(cluster.directory, 'data'), lost);

  cluster.kvd = undefined;
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await cluster.untilSettled();
  const client = await cluster.client();
  const buckets = ['default', 'other'];
  for (const bucket of buckets) await client.put(bucket, 'owner', 'new');
  const facts = async () => ({
    lineage: (await client.map()).map.lineage,
    incarnations: await Promise.all(cluster.nodeIds.map(async (id) => (await client.admin.nodeStatus(id)).incarnation)),
  });
  const before = await facts();

  const strays = ['n1', 'n2'].map((id) => {
    const args = [kvd, '--node', id, '--config', cluster.configPath, '--data', join(lost, id), '--log-format', 'json'];
    return new TestProcess(process.execPath, args, process.env, 'pipe');
  });
  const stopStrays = () => Promise.all(strays.map((stray) => stray.stop()));
  t.teardown(stopStrays);
  await untilWithdrawn(cluster);
  await stopStrays();

  await cluster.untilSettled();
  t.strictSame(await facts(), before, 'no node has restarted, and the buckets are the same');
  for (const bucket of buckets) t.equal(String((await client.get(bucket, 'owner'))?.value), 'new');
});
