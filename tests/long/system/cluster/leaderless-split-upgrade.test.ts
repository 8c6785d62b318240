/**
 * Goal: a half that release 0.2 split off and moved gets its leaderless keys after the upgrade, and that release's client, which
 * sends every leaderless request to the original shard, still reads, writes, scans and watches all keys.
 * Method: two nodes with one replica of each shard, so that the node of the original shard ends up with nothing of the half.
 */
import t from '#tap';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { TestCluster } from '../../../support/cluster.js';
import { collect } from '../../../support/collect.js';
import { operationTimeoutMs } from '../../../upgrade/doors.js';
import { untilLevel } from '../../../upgrade/feature-level.js';
import { type BuildPrograms, connectPrograms, createBucket } from '../../../upgrade/features/feature.js';
import { presentBuild, releasedBuild, releases } from '../../../upgrade/releases.js';
import { until, untilHealthy } from '../../../upgrade/replacement.js';

const keys = Array.from({ length: 60 }, (_, at) => `key-${10 + at}`);
const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= 2 ** 31;

async function scanned({ client }: BuildPrograms, options = {}): Promise<readonly string[]> {
  return (await collect(client.scan('carts', options))).map(({ key, value }) => `${key} ${String(value).trimEnd()}`);
}

/** The changes since the token, or a listing without one. Reads until the watch has caught up and has `count` events. */
async function watched({ store }: BuildPrograms, count: number, since?: string) {
  const watch = store.bucket('carts').watch({ since, signal: AbortSignal.timeout(operationTimeoutMs) });
  const changes = new Set<string>();
  let isCaughtUp = false;
  for await (const event of watch) {
    if (event.type === 'caughtUp') isCaughtUp = true;
    else changes.add('key' in event ? `${event.type} ${event.key}` : event.type);
    if (isCaughtUp && changes.size >= count) break;
  }
  return { changes: [...changes].sort(), since: watch.since };
}

t.test('a half that release 0.2 moved gets its leaderless keys, and that release keeps using them', async (t) => {
  const [releasedCode, presentCode] = [await releasedBuild(releases[1]), await presentBuild()];
  const cluster = await TestCluster.start({ nodes: 2, shards: 1, kvd: releasedCode.kvd, settings: { replication: 1 } });
  t.teardown(() => cluster.stop());
  const released = await connectPrograms(t, cluster, releasedCode);
  await untilLevel(cluster, released.client, releasedCode.level);
  await released.kvctl('cluster', 'set', 'rebalance=off');
  await createBucket(released, 'carts', { mode: 'leaderless', merge: 'newest', writeQuorum: 1, readQuorum: 1 });
  // The values are large enough for several pages.
  for (const key of keys) await released.client.put('carts', key, 'old'.padEnd(40_000));
  const [deleted, replaced, removed] = keys.filter(isUpper) as [string, string, string];
  await released.client.delete('carts', deleted);
  await released.kvctl('shard', 'split', '1');
  const home = (await released.client.map()).map.shards[0]?.replicas[0]?.nodeId as string;
  const other = home === 'n1' ? 'n2' : 'n1';
  await released.kvctl('shard', 'move', '2', '--from', home, '--to', other, '--wait');
  const before = await scanned(released);
  t.equal(before.length, keys.length - 1);

  await Promise.all(cluster.nodeIds.map((id) => cluster.signal(id, 'SIGKILL')));
  cluster.kvd = presentCode.kvd;
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await untilHealthy(cluster, presentCode);
  const present = await connectPrograms(t, cluster, presentCode);
  await untilLevel(cluster, present.client, presentCode.level);
  for (const programs of [present, released])
    t.strictSame(await scanned(programs), before, `the ${programs.build.name} client scans every key`);
  await until('the half is handed off', cluster, async () => {
    const { counters } = await present.client.nodeStatus(home);
    return counters.leaderlessCopies === 1 ? undefined : JSON.stringify(counters);
  });

  const { changes, since } = await watched(released, before.length);
  t.equal(changes.length, before.length, 'its watch lists every key');
  t.equal(String((await released.client.get('carts', replaced))?.value).trimEnd(), 'old');
  t.equal(await released.client.get('carts', deleted), undefined, 'a deleted key stays deleted');
  await released.client.put('carts', replaced, 'new');
  await released.client.delete('carts', removed);
  const after = before.flatMap((line) =>
    line === `${removed} old` ? [] : line === `${replaced} old` ? `${replaced} new` : line,
  );
  for (const programs of [present, released]) {
    const { name } = programs.build;
    t.strictSame(await scanned(programs), after, `the ${name} client sees the writes of the released one`);
    t.strictSame(await scanned(programs, { reverse: true }), after.toReversed(), `${name}: in reverse`);
    t.equal(await programs.client.count('carts'), after.length, `${name}: count`);
  }
  t.strictSame((await watched(released, 2, since)).changes, [`delete ${removed}`, `put ${replaced}`]);
});
