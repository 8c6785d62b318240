/** Goal: a node takes no map of another cluster when it starts, joins or hears of a recovery. Method: scripted responders. */
import test from '#ava';
import { seededRandom } from '../../../../../src/base/index.js';
import { claimDataDirectory } from '../../../../../src/kvd/daemon/data-directory/identity.js';
import { decideBootstrap } from '../../../../../src/node/cluster/bootstrap/bootstrap.js';
import { markDirectoryForMap } from '../../../../../src/node/cluster/bootstrap/directory-marks.js';
import { joinCluster } from '../../../../../src/node/cluster/bootstrap/joining.js';
import { GenerationWatch } from '../../../../../src/node/cluster/recovery/generations.js';
import { LocalMap } from '../../../../../src/node/multiraft/index.js';
import {
  type ClusterMap,
  generationSubject,
  type MapRecovery,
  managerSubject,
  mapSubject,
  scopedSubject,
} from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger as logger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { aDirectory, aMap, n1, n2, n3 } from '../fake-system.js';

const [ownId, otherId] = ['a'.repeat(16), 'b'.repeat(16)];
const mapOf = (epoch: number, cluster?: string): ClusterMap =>
  aMap(1, [n1, n2, n3], { epoch, level: 18, ...(cluster && { lineage: { cluster, buckets: {}, removed: [] } }) });
const [own, foreign] = [mapOf(5, ownId), mapOf(50, otherId)];

function network() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const serve = (subject: string, map: ClusterMap) =>
    bus.subscribe('client', subject, ({ replyTo = '' }) =>
      bus.publish('client', replyTo, Buffer.from(JSON.stringify({ map }))),
    );
  return { clock, bus, logger, serve };
}

test('a map with another id or none is not adopted, even if only the directory has the id', (t) => {
  for (const maps of [new LocalMap(own), new LocalMap(mapOf(0), ownId)])
    t.deepEqual(
      [foreign, mapOf(50), mapOf(6, ownId)].map((map) => maps.adopt(map)),
      [false, false, true],
    );
});

test('a node without an id takes one that was generated later, but not one from a bootstrap', (t) => {
  const maps = new LocalMap(mapOf(2));
  t.deepEqual(
    [{ ...foreign, foundingId: otherId }, own].map((map) => maps.adopt(map)),
    [false, true],
  );
});

test('a directory keeps its first id, and saves no map with another id', async (t) => {
  let text: string | undefined;
  const write = async (written: string): Promise<void> => {
    text = written;
  };
  const claim = () => claimDataDirectory('data', { cluster: 'test', nodeId: n1 }, { read: async () => text, write });
  await markDirectoryForMap(own, await claim());
  const refused = markDirectoryForMap({ ...foreign, level: 19 }, await claim(), async () => t.fail('saved'));
  await t.throwsAsync(refused, { code: 'CONFIG', message: /another cluster named test, with id a{16}/ });
  t.deepEqual(JSON.parse(text ?? ''), { formatVersion: 18, cluster: 'test', nodeId: 'n1', clusterId: ownId });
});

test('a node that lost its state waits for its own cluster', async (t) => {
  const { serve, ...ports } = network();
  const deps = { ...ports, directory: aDirectory(18, ownId), random: seededRandom(1) };
  const subjects = [mapSubject('test'), managerSubject('test')];
  for (const subject of subjects) serve(subject, foreign);
  const begun = decideBootstrap({
    ...deps,
    nodeId: n1,
    firstStartPhase: 'none',
    hasData: true,
    foundingMap: mapOf(0),
  });
  const nameClaim = { acquire: async () => {}, release: () => {} };
  const joined = joinCluster({
    ...deps,
    nameClaim,
    cluster: 'test',
    node: { id: n1, level: 19, zone: 'z', weight: 1 },
  });
  await ports.clock.advance(2000);
  for (const subject of subjects) serve(scopedSubject(subject, ownId), own);
  t.deepEqual(await ports.clock.until(Promise.all([begun, joined])), [{ map: own, mayBootstrap: false }, own]);
});

test("another cluster's recovery supersedes no founder, and is not asked about for ever", async (t) => {
  const { clock, bus } = network();
  const recovery = { generation: 1, lost: [n1], survivors: [n2], atMs: 7 } as unknown as MapRecovery;
  for (const map of [
    { ...mapOf(0), foundingId: ownId },
    { ...foreign, recovery },
  ])
    new GenerationWatch({ clock, bus, map: () => map, onLaterGeneration: () => t.fail('superseded') }).start();
  const requests = () => bus.published.filter(({ subject }) => subject === generationSubject('test')).length;
  await clock.advance(3000);
  const first = requests();
  t.true(first > 0);
  await clock.advance(5000);
  t.is(requests(), first);
});
