/**
 * Goal: this build opens everything that a released cluster has stored, however its nodes ended and whichever engine they used.
 * Method: the release writes data of every kind that it has, and then enough to trim the logs, so that the data are read from the
 * engine and not replayed. It then ends in the midst of further work (`unfinished-work.ts`), and this build's nodes start on its
 * directories. From then on only today's programs run. A cluster has both engines, so its replicas must also match without a rebuild.
 */
import { join } from 'node:path';
import t from '#tap';
import { engineTypeOfDirectory } from '../../src/storage/engine/index.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { connectTo } from './doors.js';
import { untilLevel } from './feature-level.js';
import { startReleasedCluster, storeFeatures } from './features/index.js';
import { startPresent } from './released-cluster.js';
import { presentBuild, releasedBuild, releases } from './releases.js';
import { untilHealthy, untilTrimmed } from './replacement.js';
import { storeData, storedDataDifferences } from './stored-data.js';
import { endAmidWork, storeBallast } from './unfinished-work.js';

/** Each cluster has both engines and both endings. They change places from release to release. */
const variants = [
  { engines: ['rocksdb', 'classic-level', 'rocksdb'], endings: { leader: 'SIGKILL', follower: 'SIGTERM' } },
  { engines: ['classic-level', 'rocksdb', 'classic-level'], endings: { leader: 'SIGTERM', follower: 'SIGKILL' } },
] as const;

// The cases take turns, since the nodes of several would saturate this event loop. Each has its own hang guard.
t.setTimeout(0);

for (const [at, release] of releases.entries()) {
  const { engines, endings } = variants[at % 2 === 0 ? 0 : 1];
  t.test(`this build opens what release ${release.version} leaves`, async (t) => {
    t.setTimeout(hangGuardMs);
    const [build, present] = [await releasedBuild(release), await presentBuild()];
    const nodeArgs = Object.fromEntries(engines.map((type, at) => [`n${at + 1}`, ['--set', `engine.type=${type}`]]));
    const cluster = await startReleasedCluster(t, build, { nodeArgs });
    const checkFeatures = await storeFeatures(t, cluster, build, { isRolling: false });
    const client = await connectTo(cluster.nats.url, build);
    t.teardown(() => client.close());
    await storeBallast(client);
    const stored = await storeData(client);
    await untilTrimmed(cluster, client);
    const checkLastWrites = await endAmidWork(t, { cluster, build, client }, endings);
    await client.close();

    startPresent(cluster);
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
    await checkLastWrites(reader);
    t.equal(await cluster.output('shard', 'check'), 'the replicas of every shard match\n');
    await checkFeatures(present);
    await reader.put('default', 'after', 'the upgrade');
    t.equal((await reader.get('default', 'after'))?.value.toString(), 'the upgrade', 'and the cluster takes writes');
    for (const id of cluster.nodeIds) t.notMatch(cluster.logOf(id), /rebuilt|damaged/, `${id} keeps its replicas`);
  });
}
