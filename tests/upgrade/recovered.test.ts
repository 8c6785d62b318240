/**
 * Goal: what a release leaves after the loss of a majority works with this build: a backup at consistency level one, and a cluster
 * that was recovered by force, whose lost nodes must stay out.
 * Method: two of three released nodes are killed. The release saves and recovers the survivor, which is then upgraded.
 */
import { join } from 'node:path';
import t from '#tap';
import { until } from '../support/until.js';
import { untilLevel } from './feature-level.js';
import { connectPrograms } from './features/feature.js';
import { startRelease } from './released-cluster.js';
import { isAtLeast, presentBuild, releasedBuild, releases } from './releases.js';

for (const release of releases.filter((each) => isAtLeast(each, '0.3'))) {
  t.test(`a cluster that release ${release.version} recovered by force is upgraded`, async (t) => {
    const [released, present] = [await releasedBuild(release), await presentBuild()];
    const cluster = await startRelease(t, released, { shards: 1, inProcess: ['n1'] });
    const { client, kvctl, close } = await connectPrograms(t, cluster, released);
    await client.put('default', 'greeting', 'hello');
    await until('the survivor has applied every entry', async () => {
      const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
      const replicas = statuses.flatMap(({ shards }) => shards);
      return replicas.every((a) => replicas.every((b) => a.shardId !== b.shardId || a.appliedIndex === b.lastIndex));
    });
    await Promise.all(['n2', 'n3'].map((id) => cluster.signal(id, 'SIGKILL')));
    const salvage = join(cluster.directory, 'salvage');
    await kvctl('backup', 'create', salvage, '--consistency', 'one');
    await kvctl('cluster', 'recover', '--lost', 'n2,n3', '--yes');
    const { revision } = await client.put('default', 'greeting', 'recovered');
    const { recovery } = (await client.map()).map;
    t.has(recovery, { generation: 1 });

    await close();
    await cluster.signal('n1', 'SIGKILL');
    cluster.kvd = undefined;
    cluster.startNode('n1');
    await cluster.untilLed();
    const reader = await cluster.client();
    await untilLevel(cluster, reader, present.level);
    t.strictSame((await reader.map()).map.recovery, recovery, 'the map still records the recovery');
    t.equal(await cluster.startNode('n2').exited, 2, 'a lost node does not start with its old data');
    t.match(cluster.logOf('n2'), 'was recovered without n2');
    const entry = await reader.get('default', 'greeting');
    t.strictSame([String(entry?.value), entry?.revision], ['recovered', revision], 'the last write is there');
    await cluster.output('backup', 'restore', salvage, 'default', '--as', 'salvaged');
    t.equal(await cluster.output('-b', 'salvaged', 'get', 'greeting'), 'hello', 'the backup at level one is restored');
  });
}
