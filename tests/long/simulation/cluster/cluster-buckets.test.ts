/**
 * Goal: buckets are created and removed under load on every node, whichever nodes crash or join meanwhile.
 * Method: simulated scenarios (`cluster-scenario.ts`) that inspect the nodes' engines directly.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import type { ManagerAnswer, MapBucket, MapBucketSettings } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const dataTag = 0x64;
const indexTag = 0x69;

/** Data and index keys of a bucket on a node's disk. */
const held = (node: SimNode, id: number): number =>
  node.machine.engine.dump().filter(([key]) => {
    return (key[0] === dataTag || key[0] === indexTag) && key.readUInt16BE(1) === id;
  }).length;

const bucketIn = (response: ManagerAnswer): MapBucket => {
  if ('bucket' in response) return response.bucket;
  throw new Error(`no bucket: ${JSON.stringify(response)}`);
};

const create = async (s: ClusterScenario, name: string, set: Partial<MapBucketSettings> = {}): Promise<MapBucket> =>
  bucketIn(await s.manage({ op: 'createBucket', name, ...set }));

const remove = async (s: ClusterScenario, name: string): Promise<MapBucket> =>
  bucketIn(await s.manage({ op: 'removeBucket', name }));

async function putMany(s: ClusterScenario, bucket: string, count: number, from = 0): Promise<void> {
  const pairs = Array.from({ length: count }, (_, at) => [`${bucket}-${from + at}`, `${from + at}`] as const);
  for (const outcome of await s.wait(s.client.raw.putMany(bucket, pairs))) if (!outcome.ok) throw outcome.error;
}

async function read(s: ClusterScenario, bucket: string, key: string): Promise<string | undefined> {
  return (await s.wait(s.client.raw.get(bucket, key)))?.value.toString();
}

async function scan(s: ClusterScenario, bucket: string): Promise<number> {
  const all = async (): Promise<number> => {
    let count = 0;
    for await (const _item of s.client.raw.scan(bucket)) count++;
    return count;
  };
  return s.wait(all());
}

const codeOf = async (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'done',
    (error: unknown) => (isRingraftError(error) ? error.code : String(error)),
  );

const untilGone = (s: ClusterScenario, id: number): Promise<number> =>
  s.until(() => s.cluster.nodes.every((node) => held(node, id) === 0), 20_000, `bucket ${id} is gone everywhere`);

test(
  'a bucket is created under load, goes with snapshots to a node that joins, is removed everywhere, and its name starts empty',
  clusterScenario(
    { spares: 1, shards: 4, limits: { retainedLogBytes: 1000, trimEveryBytes: 20_000 } },
    async (t, s) => {
      await s.start();
      await s.fill();
      const work = s.startWorkload();
      const first = await create(s, 'cities');
      await putMany(s, 'cities', 200);
      t.is(await scan(s, 'cities'), 200);
      s.node('n4').start();
      await s.untilSettled('n4 has its share', 60_000, () => s.changesOf('moveBegan').length > 0);
      t.true(held(s.node('n4'), first.id) > 0, 'the new node has its part of the new bucket');
      t.is(await read(s, 'cities', 'cities-7'), '7');

      t.is((await remove(s, 'cities')).id, first.id);
      // The response comes when the removal is committed. A node that has not learned of it yet still serves the
      // bucket.
      const { epoch } = s.map;
      const hasHeard = (node: SimNode): boolean => (node.host?.localMap.current.epoch ?? 0) >= epoch;
      await s.until(() => s.cluster.nodes.every(hasHeard), 100, 'all have heard that it is removed');
      t.is(await s.wait(codeOf(s.client.raw.get('cities', 'cities-7'))), 'NOT_FOUND');
      await untilGone(s, first.id);
      const second = await create(s, 'cities');
      t.not(second.id, first.id);
      t.is(await scan(s, 'cities'), 0);
      t.is(await read(s, 'cities', 'cities-7'), undefined);
      await putMany(s, 'cities', 20);
      t.is(await scan(s, 'cities'), 20);
      t.deepEqual(
        [...s.changesOf('bucketCreated'), ...s.changesOf('bucketRemoved')].map(({ summary }) => summary),
        [
          `bucket cities (${first.id})`,
          `bucket cities (${second.id})`,
          `bucket cities (${first.id}), with all its keys`,
        ],
      );
      await s.expectFilled(t);
      t.is(work.counts.failed + work.counts.unknown, 0);
    },
  ),
);

test(
  'a bucket is removed during writes: every write is applied or refused, and no data remains',
  clusterScenario({ shards: 4 }, async (t, s) => {
    await s.start();
    const { id } = await create(s, 'busy');
    const outcomes = new Map<string, number>();
    let isOver = false;
    const write = async (): Promise<void> => {
      for (let at = 0; !isOver; at++) {
        const code = await codeOf(s.client.raw.put('busy', `k${at % 50}`, `${at}`, { ifRevision: 0 }));
        outcomes.set(code, (outcomes.get(code) ?? 0) + 1);
        if (code === 'NOT_FOUND') return;
        await codeOf(s.client.raw.delete('busy', `k${at % 50}`));
      }
    };
    const writers = [write(), write(), write()];
    await s.runFor(500);
    await remove(s, 'busy');
    await s.runFor(2000);
    isOver = true;
    await s.wait(Promise.all(writers));
    for (const code of outcomes.keys()) t.true(['done', 'CONFLICT', 'NOT_FOUND'].includes(code), code);
    t.is(outcomes.get('NOT_FOUND'), 3);
    await untilGone(s, id);
  }),
);

test(
  'nodes that are down or partitioned when a bucket is removed remove it on their return, and never serve it again',
  clusterScenario({ shards: 4 }, async (t, s) => {
    await s.start();
    const { id } = await create(s, 'gone');
    await putMany(s, 'gone', 100);
    await s.untilSettled('all have it');
    // Long enough for the engine to have it too.
    await s.runFor(1000);
    const [down, cut] = s.cluster.nodes.filter((node) => node !== s.cluster.manager) as [SimNode, SimNode];
    down.crash(false);
    await remove(s, 'gone');
    await s.runFor(1000);
    t.true(held(down, id) > 0);
    down.start();
    await untilGone(s, id);
    const again = await create(s, 'gone');
    await putMany(s, 'gone', 50);
    s.isolate([cut.id]);
    await s.runFor(3000);
    await remove(s, 'gone');
    await s.runFor(1000);
    s.healPartitions();
    await untilGone(s, again.id);
    t.is(await s.wait(codeOf(s.client.raw.get('gone', 'gone-1'))), 'NOT_FOUND');
  }),
);

for (const power of [false, true]) {
  test(
    `every node ${power ? 'loses power' : 'is killed'} again and again while a bucket is removed: it is gone in the end, and the replicas agree`,
    clusterScenario({ shards: 4 }, async (t, s) => {
      await s.start();
      await s.fill(20);
      const { id } = await create(s, 'large');
      for (let from = 0; from < 1500; from += 300) await putMany(s, 'large', 300, from);
      s.sendCommand({ op: 'removeBucket', name: 'large' });
      for (let round = 0; round < 6; round++) {
        await s.runFor(s.world.between(1, 300));
        const node = s.cluster.nodes[round % 3] as SimNode;
        node.crash(power);
        await s.runFor(s.world.between(1, 500));
        node.start();
      }
      await s.untilSettled('they are back', 60_000, () => s.changesOf('bucketRemoved').length === 1);
      await untilGone(s, id);
      await s.expectFilled(t, 20);
    }),
  );
}

test(
  "a bucket's TTL and limit, and changes to them, apply as soon as the command returns",
  clusterScenario({ shards: 2 }, async (t, s) => {
    await s.start();
    await create(s, 'sessions', { ttlMs: 2000, maxValueBytes: 10 });
    const put = (key: string, value: string, options = {}) => s.client.raw.put('sessions', key, value, options);
    await s.wait(put('a', 'short'));
    await s.wait(put('b', 'own', { ttlMs: 60_000 }));
    t.is(await s.wait(codeOf(put('c', 'x'.repeat(11)))), 'TOO_LARGE');
    t.is(await read(s, 'sessions', 'a'), 'short');
    await s.runFor(3000);
    t.is(await read(s, 'sessions', 'a'), undefined);
    t.is(await read(s, 'sessions', 'b'), 'own');
    const changed = bucketIn(await s.manage({ op: 'configureBucket', name: 'sessions', ttlMs: 0, maxValueBytes: 20 }));
    t.deepEqual([changed.ttlMs, changed.maxValueBytes], [0, 20]);
    const { epoch } = s.map;
    await s.manage({ op: 'configureBucket', name: 'sessions', ttlMs: 0 });
    t.is(s.map.epoch, epoch, 'nothing new is no change');
    await s.untilSettled('all have heard of it');
    await s.wait(put('c', 'x'.repeat(11)));
    await s.runFor(5000);
    t.is(await read(s, 'sessions', 'c'), 'x'.repeat(11));
  }),
);

test(
  'a node that has not learned of a bucket returns BUSY, not that the bucket is missing',
  clusterScenario({ shards: 2 }, async (t, s) => {
    await s.start();
    const deaf = s.cluster.nodes.find((node) => node !== s.cluster.manager) as SimNode;
    s.cluster.network.intercept = ({ message, to }) => to !== deaf.id || !message.payload.includes('"buckets"');
    await create(s, 'fresh');
    // Wait until the client has learned of the bucket from some node.
    for (let isKnown = false; !isKnown;) {
      const { map } = await s.wait(s.client.raw.map());
      isKnown = map.buckets.some(({ name }) => name === 'fresh');
    }
    const writing = Promise.all(
      Array.from({ length: 20 }, (_, at) => s.client.raw.put('fresh', `k${at}`, 'v', { timeoutMs: 10_000 })),
    );
    await s.runFor(1500);
    t.true(deaf.host !== undefined && deaf.host.localMap.current.epoch < s.map.epoch);
    s.cluster.network.intercept = () => true;
    await s.wait(writing);
    t.is(await scan(s, 'fresh'), 20);
  }),
);

test(
  'removed buckets free their capacity and never return, whichever nodes crash or join',
  clusterScenario(
    { shards: 4, spares: 1, limits: { retainedLogBytes: 1000, trimEveryBytes: 20_000 } },
    async (t, s) => {
      const late = s.node('n3');
      await s.start();
      const removed: number[] = [];
      const createAndRemove = async (round: string): Promise<void> => {
        for (let at = 0; at < 3; at++) {
          const { id } = await create(s, `run-${round}-${at}`);
          await putMany(s, `run-${round}-${at}`, 20);
          await remove(s, `run-${round}-${at}`);
          removed.push(id);
        }
      };
      await createAndRemove('old');
      const kept = await create(s, 'kept');
      await putMany(s, 'kept', 100);
      late.crash(false);
      await createAndRemove('away');
      late.start();
      s.cluster.manager?.crash(true);
      await s.runFor(2000);
      for (const node of s.cluster.founders) if (!node.isUp) node.start();
      await s.untilSettled('every node is back', 60_000);
      await createAndRemove('new');
      t.deepEqual(
        s.map.buckets.filter(({ isRemoved }) => isRemoved),
        [],
      );
      const ranges = [
        [removed[0], Number(kept.id) - 1],
        [Number(kept.id) + 1, removed.at(-1)],
      ];
      t.deepEqual(s.map.removedBuckets, ranges as never);
      s.node('n4').start();
      await s.untilSettled('n4 has its share', 60_000, () => s.changesOf('moveBegan').length > 0);
      for (const id of removed) await untilGone(s, id);
      for (const node of s.cluster.nodes) t.deepEqual(node.host?.localMap.current.removedBuckets, ranges as never);
      t.is(await scan(s, 'kept'), 100);
      t.is(await s.wait(codeOf(s.client.raw.get('run-new-1', 'x'))), 'NOT_FOUND');
    },
  ),
);
