/**
 * Goal: the runbook for a lost cluster works while one of its nodes still runs a release, under the name of a new node.
 * Method: a released cluster is backed up and loses two of three nodes. This build bootstraps and restores beside the third.
 */
import { join } from 'node:path';
import t from '#tap';
import { supports } from '../../src/base/index.js';
import { TestCluster } from '../support/cluster.js';
import { until } from '../support/until.js';
import { releasedBuild, releases } from './releases.js';

for (const release of releases.filter(
  ({ level }) => supports(level, 'lineage') && !supports(level, 'scopedSubjects'),
)) {
  t.test(`a cluster is bootstrapped and restored beside a node of release ${release.version}`, async (t) => {
    const cluster = await TestCluster.start({
      kvd: (await releasedBuild(release)).kvd,
      shards: 3,
      inProcess: ['n1', 'n3'],
    });
    const stray = cluster.nodeOf('n2');
    t.teardown(async () => {
      await stray.signal('SIGKILL');
      await cluster.stop();
    });
    await cluster.untilSettled();
    const status = async () => JSON.parse((await cluster.kvctl(['status', '-o', 'json'])).stdout.toString());
    const client = await cluster.client();
    const keys = Array.from({ length: 30 }, (_, at) => `key-${at}`);
    await Promise.all(keys.map((key) => client.put('default', key, 'saved')));
    const oldId: string = await until('the old cluster has an id', async () => (await status()).clusterId);
    const backups = join(cluster.directory, 'backups');
    await cluster.output('backup', 'create', backups);
    await Promise.all(keys.map((key) => client.put('default', key, 'lost')));
    await Promise.all(['n1', 'n3'].map((id) => cluster.signal(id, 'SIGKILL')));

    cluster.kvd = undefined;
    for (const id of cluster.nodeIds)
      cluster.startNode(id, ['--data', join(cluster.directory, 'new', id), '--replace-cluster', oldId]);
    await until('a client of the old cluster follows', async () => (await client.map()).map.foundedAtMs !== undefined);
    await cluster.untilSettled();
    await until('the stray is found', async () => (await status()).strays.length > 0);
    await cluster.output('backup', 'restore', backups);
    for (const key of keys)
      t.equal(String((await client.get('default', key, { consistency: 'quorum' }))?.value), 'saved');
    for (let round = 0; round < 10; round++) {
      const { strays, nodes } = await until('all nodes respond', async () => {
        const found = await status();
        // The stray's own view must fail the test, so only a report that has the new cluster's id is repeated.
        return (
          (found.clusterId === oldId || found.nodes.every(({ running }: { running: boolean }) => running)) && found
        );
      });
      t.strictSame(strays, [{ node: 'n2', clusterId: oldId, state: 'oldRelease', hasMajority: false }]);
      t.strictSame(
        nodes.map(({ pid }: { pid: number }) => pid),
        [process.pid, cluster.pidOf('n2'), process.pid],
      );
    }
    const { stdout } = await cluster.kvctl(['status']);
    t.match(
      stdout.toString(),
      `problem: stray node n2 of another cluster named test (id ${oldId}): release 0.3 or older`,
    );
    t.ok(stray.isRunning);
  });
}
