/**
 * Goal: released nodes of a lost cluster change nothing in a new cluster with the same name and node names.
 * Method: a majority of the old nodes returns with its disks, elects a manager, and changes its map.
 * From release 0.4 on, such nodes withdraw instead.
 */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { supports } from '../../src/base/index.js';
import type { StrayNode } from '../../src/protocol/wire/index.js';
import { TestCluster } from '../support/cluster.js';
import { TestProcess } from '../support/test-process.js';
import { until } from '../support/until.js';
import { untilLevel } from './feature-level.js';
import { releasedBuild, releases } from './releases.js';

async function untilRivalsAreNamed(
  cluster: TestCluster,
  strays: readonly TestProcess[],
  backups: string,
): Promise<void> {
  await until('the old manager declares its n3 down, although the new n3 runs', () =>
    strays.some(({ log }) => /"kind":"nodeChanged".*n3/.test(log.join(''))),
  );
  const rivals = /2 clusters named test have a majority \(ids \w{16}, \w{16}\)/;
  await until('status names both clusters, also when it reaches the old one', async () =>
    rivals.test((await cluster.kvctl(['status'])).stdout.toString()),
  );
  await until('a restore is refused', async () => {
    const { code, stderr } = await cluster.kvctl(['backup', 'restore', backups, '--replace', '--dry-run']);
    return code === 4 && rivals.test(stderr);
  });
}

async function untilWithdrawn(cluster: TestCluster): Promise<void> {
  await until('both old nodes have withdrawn', async () => {
    const { stdout } = await cluster.kvctl(['status', '-o', 'json']);
    const strays: readonly StrayNode[] = JSON.parse(stdout.toString()).strays;
    return strays.filter(({ state }) => state === 'withdrawn').length === 2;
  });
}

for (const release of releases.filter(({ level }) => supports(level, 'lineage'))) {
  t.test(`a majority of a lost cluster of release ${release.version} returns`, async (t) => {
    const { kvd, level } = await releasedBuild(release);
    const cluster = await TestCluster.start({ kvd, shards: 1, inProcess: true });
    t.teardown(() => cluster.stop());
    const oldClient = await cluster.client();
    await untilLevel(cluster, oldClient, level);
    await oldClient.put('default', 'owner', 'old');
    await oldClient.manage({ op: 'removeBucket', name: 'other' });
    for (let maxMoves = 11; maxMoves < 30; maxMoves++) await oldClient.manage({ op: 'settings', set: { maxMoves } });
    await oldClient.manage({ op: 'settings', set: { downAfterMs: 1000 } });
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
      incarnations: await Promise.all(cluster.nodeIds.map(async (id) => (await client.nodeStatus(id)).incarnation)),
    });
    const before = await facts();
    const backups = join(cluster.directory, 'backups');
    await cluster.output('backup', 'create', backups);

    const strays = ['n1', 'n2'].map((id) => {
      const args = [
        kvd,
        '--node',
        id,
        '--config',
        cluster.configPath,
        '--data',
        join(lost, id),
        '--log-format',
        'json',
      ];
      return new TestProcess(process.execPath, args, process.env, 'pipe');
    });
    const stopStrays = () => Promise.all(strays.map((stray) => stray.stop()));
    t.teardown(stopStrays);
    await (supports(level, 'scopedSubjects') ? untilWithdrawn(cluster) : untilRivalsAreNamed(cluster, strays, backups));
    await stopStrays();

    await cluster.untilSettled();
    t.strictSame(await facts(), before, 'no node has restarted, and the buckets are the same');
    for (const bucket of buckets) t.equal(String((await client.get(bucket, 'owner'))?.value), 'new');
  });
}
