/**
 * Goal: the survivors' data can be salvaged, even if they lag, a split is in progress, or the lost nodes are silent.
 */
import test from '#ava';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { defaultSplitPosition, type MapShard } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex, runBucketCommand } from '../../../../src/router/admin-tasks/index.js';
import { gzip } from '../../../../src/tools/backup/data-files/gzip.js';
import { createLevelOneBackup, openChain, restoreBackup } from '../../../../src/tools/backup/index.js';
import { MemoryStorage } from '../../../../src/tools/backup-targets/index.js';
import { Survivors } from '../../../../src/tools/cli/commands/backup/survivors.js';
import { syncGzip } from '../../../support/backup/sync-gzip.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const realGzip = { ...gzip };
const fiveNodes = { founders: 5, shards: 6, seeds: [1], management: { downAfterMs: 600_000 } };
const homesOf = ({ replicas }: MapShard): string[] => replicas.map(({ nodeId }) => nodeId);

const partsOf = ({ client: { raw, process } }: ClusterScenario) => ({
  client: raw,
  clock: process.clock,
  signal: new AbortController().signal,
  timeoutMs: 5000,
  stallTimeoutMs: 5000,
});

async function survivorsOf(s: ClusterScenario): Promise<Survivors> {
  const { map } = await s.wait(s.client.raw.map());
  return s.wait(Survivors.find({ ...partsOf(s), allowsMissingRanges: false, warn: () => {} }, async () => map));
}

async function countKeys(survivors: Survivors): Promise<number> {
  let count = 0;
  for await (const _ of survivors.scan({ name: 'default', mode: 'consistent' })) count++;
  return count;
}

async function withGzipAtOnce<T>(s: ClusterScenario, work: () => Promise<T>): Promise<T> {
  Object.assign(gzip, syncGzip);
  return s.wait(work()).finally(() => Object.assign(gzip, realGzip));
}

const backUp = (s: ClusterScenario, survivors: Survivors, store: MemoryStorage) =>
  withGzipAtOnce(s, () => createLevelOneBackup({ ...partsOf(s), cluster: 'sim', store, survivors }));

function crash(s: ClusterScenario, nodes: readonly string[]): void {
  for (const node of nodes) s.node(node).crash(false);
}

test(
  'of two survivors of five replicas, the one that has missed no writes is read',
  clusterScenario({ ...fiveNodes, replication: 5 }, async (t, s) => {
    await s.start();
    await s.fill(10);
    crash(s, ['n1']);
    await s.fill(40);
    await s.runFor(1000);
    crash(s, ['n3', 'n4', 'n5']);
    // A leader would bring n1 up to date before it steps down.
    await s.runFor(5000);
    s.node('n1').start();
    await s.runFor(2000);
    t.is(await s.wait(countKeys(await survivorsOf(s))), 40);
  }),
);

test(
  'both halves are read of a shard that lost its majority before it applied a split',
  clusterScenario(fiveNodes, async (t, s) => {
    await s.start();
    await s.fill(60);
    await s.runFor(1000);
    const outsideSystem = (shard: MapShard) => homesOf(shard).find((node) => !homesOf(s.map.system).includes(node));
    const shard = s.map.shards.find(outsideSystem) as MapShard;
    const first = outsideSystem(shard) as string;
    crash(s, [first, homesOf(shard).find((node) => node !== first) as string]);
    await s.manage({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
    await s.runFor(3000);
    const survivors = await survivorsOf(s);
    t.true(survivors.map.shards.some(({ isSplitting }) => isSplitting));
    t.is(await s.wait(countKeys(survivors)), 60);
  }),
);

test(
  'a backup of a leaderless bucket waits once for silent nodes, and not for each page',
  clusterScenario({ ...fiveNodes, founders: 3, shards: 2 }, async (t, s) => {
    await s.start();
    const { raw: client } = s.client;
    await s.wait(runBucketCommand(client, { op: 'createBucket', name: 'carts', mode: 'leaderless' }, 5000));
    const pairs = Array.from({ length: 40 }, (_, at) => [`cart-${at}`, 'x'.repeat(10_000)] as const);
    await s.wait(client.putMany('carts', pairs));
    await s.runFor(2000);
    s.isolate(['n2', 'n3']);
    const survivors = await survivorsOf(s);
    const beganMs = s.world.nowMs;
    const { files, silentNodes } = await backUp(s, survivors, new MemoryStorage(Number.POSITIVE_INFINITY));
    t.like(files, [{ holds: 'merging', records: 40 }]);
    t.deepEqual(silentNodes, ['n2', 'n3']);
    t.true(s.world.nowMs - beganMs < 3000, `${s.world.nowMs - beganMs} ms`);
  }),
);

test(
  'a backup with a duplicate unique value, from shards of different age, is restored and reports it',
  clusterScenario(fiveNodes, async (t, s) => {
    await s.start();
    const { raw: client } = s.client;
    await s.wait(createUniqueIndex(client, { name: 'default', index: 'email', on: '$.email' }, partsOf(s)));
    const old = s.map.shards[0] as MapShard;
    const [stale = '', ...lost] = homesOf(old);
    const current = s.map.shards.find((shard) => homesOf(shard).some((node) => !homesOf(old).includes(node)));
    const keyIn = ({ arcStart, arcEnd }: MapShard): string =>
      Array.from({ length: 200 }, (_, at) => `user-${at}`).find((key) => {
        const position = ringHash(Buffer.from(key));
        return position >= arcStart && position < arcEnd;
      }) as string;
    const value = '{"email":"anna@example.org"}';
    await s.wait(client.put('default', keyIn(old), value));
    await s.runFor(5000);
    crash(s, [stale]);
    await s.wait(client.delete('default', keyIn(old)));
    await s.wait(client.put('default', keyIn(current as MapShard), value));
    await s.runFor(5000);
    crash(s, lost);
    await s.runFor(5000);
    s.node(stale).start();
    await s.runFor(2000);
    const store = new MemoryStorage(Number.POSITIVE_INFINITY);
    const manifest = await backUp(s, await survivorsOf(s), store);

    for (const node of lost) s.node(node).start();
    await s.untilSettled('the lost nodes are back');
    const deps = { ...partsOf(s), random: s.world.fork(), onFile: () => {} };
    const options = { bucket: 'default', newBucketName: 'saved', prefix: undefined, shouldReplace: false };
    const restored = await withGzipAtOnce(s, async () =>
      restoreBackup(deps, await openChain(store, manifest), options),
    );
    t.deepEqual(restored, [{ bucket: 'saved', keys: 2, indexesWithDuplicates: ['email'] }]);
  }),
);
