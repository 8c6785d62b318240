/**
 * Goal: this build opens everything that a released cluster has stored, however its nodes ended and whichever engine they used.
 * Method: the release writes data of every kind that it has, and then enough to trim the logs, so that the data are read from the
 * engine and not replayed. All nodes end at once, and this build's nodes start on their directories. A cluster has both engines,
 * so its replicas must also match without a rebuild.
 */
import { join } from 'node:path';
import t from '#tap';
import { engineTypeOfDirectory } from '../../src/storage/engine/index.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { connectTo } from './doors.js';
import { untilLevel } from './feature-level.js';
import { startReleasedCluster, storeFeatures } from './features/index.js';
import { presentBuild, releasedBuild, releases } from './releases.js';
import { untilHealthy, untilTrimmed } from './replacement.js';
import { storeData, storedDataDifferences } from './stored-data.js';

/** Each node has each engine once, so that both engines serve the reads, whichever node leads. */
const endings = [
  { signal: 'SIGKILL', engines: ['rocksdb', 'classic-level', 'rocksdb'] },
  { signal: 'SIGTERM', engines: ['classic-level', 'rocksdb', 'classic-level'] },
] as const;

// The cases take turns, since the nodes of several would saturate this event loop. Each has its own hang guard.
t.setTimeout(0);

for (const release of releases) {
  for (const { signal, engines } of endings) {
    t.test(`this build opens what release ${release.version} leaves in both engines after ${signal}`, async (t) => {
      t.setTimeout(hangGuardMs);
      const [released, present] = [await releasedBuild(release), await presentBuild()];
      const nodeArgs = Object.fromEntries(engines.map((type, at) => [`n${at + 1}`, ['--set', `engine.type=${type}`]]));
      const cluster = await startReleasedCluster(t, released, { nodeArgs });
      const checkFeatures = await storeFeatures(t, cluster, released, { isRolling: false });
      const writer = await connectTo(cluster.nats.url, released);
      t.teardown(() => writer.close());
      const stored = await storeData(writer);
      await untilTrimmed(cluster, writer);
      await writer.close();
      await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, signal)));

      cluster.kvd = undefined;
      for (const id of cluster.nodeIds) cluster.startNode(id);
      await cluster.untilLed();
      const reader = await cluster.client();
      await untilLevel(cluster, reader, present.level);
      t.strictSame(
        await storedDataDifferences(reader, stored),
        [],
        'keys, TTLs, request ids, buckets and settings are as before',
      );
      const engineOf = (id: string) => engineTypeOfDirectory(join(cluster.dataDirectoryOf(id), 'state'));
      t.same(await Promise.all(cluster.nodeIds.map(engineOf)), engines);
      await untilHealthy(cluster, present);
      t.equal(await cluster.output('shard', 'check'), 'the replicas of every shard match\n');
      await checkFeatures(present);
      await reader.put('default', 'after', 'the upgrade');
      t.equal((await reader.get('default', 'after'))?.value.toString(), 'the upgrade', 'and the cluster takes writes');
      for (const id of cluster.nodeIds) t.notMatch(cluster.logOf(id), /rebuilt|damaged/, `${id} keeps its replicas`);
    });
  }
}
