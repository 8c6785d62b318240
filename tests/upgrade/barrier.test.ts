/**
 * Goal: nodes with data from below the lowest served level wait until every node runs this build, change nothing until
 * then, and find a way on whatever has happened to the other nodes.
 * Method: a release writes once, and each case starts on a copy of its directories. The releases differ in how a cluster is
 * identified: 0.1 has no cluster id, 0.3 has one, and 0.6, which is held at level 17, also has it in its subjects.
 */
import { cpSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from '#tap';
import { lowestServedLevel, newestFeatureLevel, systemShardId } from '../../src/base/index.js';
import { SystemKind, systemKey } from '../../src/storage/state-machine/records/keys.js';
import { TestCluster } from '../support/cluster.js';
import { hangGuardMs } from '../support/hang-guard.js';
import { until } from '../support/until.js';
import { AcknowledgedWrites } from './acknowledged-writes.js';
import { identityIn, logsIn, recordsIn, savedMapIn } from './directories.js';
import { connectTo } from './doors.js';
import { untilLevel } from './feature-level.js';
import { startPresent, startRelease, untilReleaseServes } from './released-cluster.js';
import { type Build, releasedBuild, releaseOf } from './releases.js';
import { sendAdminCommand } from './stored-data.js';

const origins = [{ version: '0.1' }, { version: '0.3' }, { version: '0.6', heldLevel: 17 }] as const;
const joinedNode = 'n4';
/** Small log segments make the copies cheap. */
const clusterOptions = { shards: 2, settings: { wal: { segmentBytes: 1 << 20 } }, inProcess: true } as const;

/** The directories of a stopped cluster, and what was written to it. */
type Image = {
  readonly build: Build;
  readonly directory: string;
  readonly writes: AcknowledgedWrites;
  /** The level that the cluster must reach. */
  readonly finalLevel: number;
};

const endAll = (cluster: TestCluster, ids: readonly string[], signal: NodeJS.Signals) =>
  Promise.all(ids.map((id) => cluster.signal(id, signal)));

async function writeImage(t: Test, origin: (typeof origins)[number]): Promise<Image> {
  const released = await releasedBuild(releaseOf(origin.version));
  const isHeld = 'heldLevel' in origin;
  const build = isHeld ? { ...released, level: origin.heldLevel } : released;
  // The variable holds a new cluster of release 0.6 until the setting can be given.
  const environment = isHeld ? { RINGRAFT_MAX_LEVEL: String(build.level) } : {};
  const cluster = await startRelease(t, build, { ...clusterOptions, environment });
  const client = await connectTo(cluster.nats.url, build);
  if (isHeld) await sendAdminCommand(client, { op: 'settings', set: { level: build.level } });
  const writes = new AcknowledgedWrites('default');
  await writes.writeEveryKind(client, 'stored');
  const { epoch } = (await client.map()).map;
  for (const id of cluster.nodeIds) {
    await until(`${id} has saved the map`, async () => (await savedMapIn(cluster.dataDirectoryOf(id))).epoch >= epoch);
  }
  // A case may keep only one node, which must then have every write.
  await until('every replica has applied every entry', async () => {
    const statuses = await Promise.all(cluster.nodeIds.map((id) => client.admin.nodeStatus(id)));
    const replicas = statuses.flatMap(({ shards }) => shards);
    return replicas.every((a) => replicas.every((b) => a.shardId !== b.shardId || a.appliedIndex === b.lastIndex));
  });
  await client.close();
  await endAll(cluster, cluster.nodeIds, 'SIGKILL');
  const finalLevel = isHeld ? lowestServedLevel : newestFeatureLevel;
  return { build, directory: join(cluster.directory, 'data'), writes, finalLevel };
}

/** No node runs yet. */
async function copyOf(t: Test, { directory }: Image): Promise<TestCluster> {
  const cluster = await TestCluster.create(clusterOptions);
  t.teardown(() => cluster.stop());
  cpSync(directory, join(cluster.directory, 'data'), { recursive: true });
  return cluster;
}

function startReleased(cluster: TestCluster, { build }: Image, ids: readonly string[]): void {
  cluster.kvd = build.kvd;
  for (const id of ids) cluster.startNode(id);
}

const remove = (cluster: TestCluster, id: string, part = ''): void =>
  rmSync(join(cluster.dataDirectoryOf(id), part), { recursive: true });

/** Returns the line in which the node says that it waits for the other. */
const untilWaiting = (cluster: TestCluster, id: string, other: string): Promise<string> =>
  until(`${id} waits for ${other}`, () =>
    cluster
      .logOf(id)
      .split('\n')
      .find((line) => line.includes('waiting for') && line.includes(other)),
  );

async function checkOpened(t: Test, cluster: TestCluster, { writes, finalLevel }: Image): Promise<void> {
  await cluster.untilSettled();
  const client = await cluster.client();
  await untilLevel(cluster, client, finalLevel);
  t.strictSame(await writes.differences(client), [], 'every acknowledged write is there');
  await client.put('other', 'after', 'the upgrade');
  t.equal(await cluster.output('shard', 'check'), 'the replicas of every shard match\n');
}

/** A store is synced, also when it closes, by writing this key. No release reads it. */
const syncMarker = systemKey(systemShardId, SystemKind.Marker);
const isSyncMarker = (key: Buffer): boolean =>
  key.equals(syncMarker) || key.equals(Buffer.concat([Buffer.from('L'), syncMarker]));

async function waitsForReleasedNode(t: Test, image: Image): Promise<void> {
  const cluster = await copyOf(t, image);
  const upgraded = ['n1', 'n2'];
  const contentsOf = async (id: string) => {
    const directory = cluster.dataDirectoryOf(id);
    const records = (await recordsIn(directory)).filter(([key]) => !isSyncMarker(key));
    return { identity: identityIn(directory), records, logs: await logsIn(directory) };
  };
  const before = await Promise.all(upgraded.map(contentsOf));
  startReleased(cluster, image, ['n3']);
  await cluster.untilLogged('n3', '"serving"');
  startPresent(cluster, upgraded);
  for (const id of upgraded) {
    const line = await untilWaiting(cluster, id, 'n3');
    t.match(
      line,
      /Start this release on .*n3.*, or start the previous kvd here again/,
      `${id} names the node that it waits for, and both ways on`,
    );
  }
  await endAll(cluster, upgraded, 'SIGTERM');
  for (const [at, { identity, records, logs }] of (await Promise.all(upgraded.map(contentsOf))).entries()) {
    t.strictSame(identity, before[at]?.identity, 'its directory is not marked');
    t.strictSame(records, before[at]?.records, 'and has the same records');
    t.ok(isDeepStrictEqual(logs, before[at]?.logs), 'and the same log');
  }

  startReleased(cluster, image, upgraded);
  await untilReleaseServes(cluster, image.build);
  const client = await connectTo(cluster.nats.url, image.build);
  t.teardown(() => client.close());
  t.strictSame(await image.writes.differences(client), [], 'the release starts again, and has every write');

  // The node that joins here is lost afterwards. It is in the map, but in no configuration.
  cluster.markAsJoining(joinedNode, 'z4');
  startReleased(cluster, image, [joinedNode]);
  for (const id of cluster.nodeIds) {
    await until(`${id} has saved a map with ${joinedNode}`, async () => {
      return (await savedMapIn(cluster.dataDirectoryOf(id))).nodes.some((node) => node.id === joinedNode);
    });
  }
  await client.close();
  await endAll(cluster, [...cluster.nodeIds, joinedNode], 'SIGTERM');
  await t.test('an empty node replaces a lost one that had joined', (t) =>
    replacesLostNode(t, cluster, image, joinedNode),
  );
}

async function replacesLostNode(t: Test, cluster: TestCluster, image: Image, lostNode: string): Promise<void> {
  const survivors = cluster.nodeIds.filter((id) => id !== lostNode);
  remove(cluster, lostNode);
  startPresent(cluster, survivors);
  for (const id of survivors) await untilWaiting(cluster, id, lostNode);
  startPresent(cluster, [lostNode]);
  await checkOpened(t, cluster, image);
}

async function recoversLostMajority(t: Test, image: Image): Promise<void> {
  const cluster = await copyOf(t, image);
  const lostNodes = ['n2', 'n3'];
  for (const id of lostNodes) remove(cluster, id);
  startPresent(cluster);
  await cluster.untilLogged('n1', 'serves no clients until');
  await endAll(cluster, lostNodes, 'SIGTERM');
  await cluster.output('cluster', 'recover', '--lost', lostNodes.join(), '--yes');
  const client = await cluster.client();
  await untilLevel(cluster, client, image.finalLevel);
  t.strictSame(await image.writes.differences(client), [], 'the survivor has every write');
  await client.put('other', 'after', 'the recovery');
}

/** These nodes have lost their state, and with it the saved map. n3 runs the release at first. */
async function waitsWithoutMap(t: Test, image: Image, ids: readonly string[]): Promise<void> {
  const cluster = await copyOf(t, image);
  const upgraded = ['n1', 'n2'];
  for (const id of ids) remove(cluster, id, 'state');
  const contentsOf = async (id: string) => [
    identityIn(cluster.dataDirectoryOf(id)),
    await logsIn(cluster.dataDirectoryOf(id)),
  ];
  const before = await Promise.all(upgraded.map(contentsOf));
  startReleased(cluster, image, ['n3']);
  startPresent(cluster, upgraded);
  for (const id of upgraded) {
    // A node without a map also waits for the other founding nodes, in other words.
    await until(`${id} waits for the upgrade of n3`, () => /waiting for.*n3.*release/.test(cluster.logOf(id)));
  }
  await endAll(cluster, cluster.nodeIds, 'SIGTERM');
  t.ok(isDeepStrictEqual(await Promise.all(upgraded.map(contentsOf)), before), 'no mark or log has changed');
  startPresent(cluster);
  await checkOpened(t, cluster, image);
}

/** Nodes that end between marking their directories and the change of the map leave this. */
async function resumesRaise(t: Test, image: Image, markedNodes: readonly string[]): Promise<void> {
  const cluster = await copyOf(t, image);
  for (const directory of markedNodes.map((id) => cluster.dataDirectoryOf(id))) {
    const identity = { ...identityIn(directory), formatVersion: lowestServedLevel };
    writeFileSync(join(directory, 'identity.json'), JSON.stringify(identity));
  }
  startPresent(cluster);
  await checkOpened(t, cluster, image);
  for (const id of cluster.nodeIds) t.equal(identityIn(cluster.dataDirectoryOf(id)).formatVersion, image.finalLevel);
}

// Each origin has its own hang guard.
t.setTimeout(0);

for (const origin of origins) {
  t.test(`the data of release ${origin.version}`, async (t) => {
    t.setTimeout(hangGuardMs);
    const image = await writeImage(t, origin);
    const all = ['n1', 'n2', 'n3'];
    await t.test('all nodes start on this build', (t) => resumesRaise(t, image, []));
    await t.test('a raise goes on with one directory marked', (t) => resumesRaise(t, image, ['n2']));
    await t.test('a raise goes on with all directories marked', (t) => resumesRaise(t, image, all));
    await t.test('nodes wait for one that runs the release', (t) => waitsForReleasedNode(t, image));
    await t.test('an empty node replaces a lost founder', async (t) =>
      replacesLostNode(t, await copyOf(t, image), image, 'n1'),
    );
    await t.test('a forced recovery works after a majority is lost', (t) => recoversLostMajority(t, image));
    await t.test('a node without a saved map waits', (t) => waitsWithoutMap(t, image, ['n1']));
    await t.test('also if no node has one', (t) => waitsWithoutMap(t, image, all));
  });
}
