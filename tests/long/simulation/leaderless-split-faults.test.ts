/** A split of leaderless replicas that meets tombstone collection, a backup, a salvage, or a node of another history. */
import test from '#ava';
import { type ShardId, systemClock } from '../../../src/base/index.js';
import { salvageReplicas } from '../../../src/node/leaderless/index.js';
import type { MapSource } from '../../../src/node/leaderless/replicas/shard-layout.js';
import { ringHash, ringSize } from '../../../src/protocol/ring/index.js';
import { type ClusterMap, OperationKind } from '../../../src/protocol/wire/index.js';
import type { KeyRange } from '../../../src/storage/engine/index.js';
import { leaderlessPart } from '../../../src/storage/state-machine/index.js';
import { leaderlessTag } from '../../../src/storage/state-machine/leaderless-part.js';
import { dataKey } from '../../../src/storage/state-machine/records/keys.js';
import { writeBatch } from '../../../src/storage/state-machine/records/ranges.js';
import { leaderlessStream } from '../../../src/tools/backup/leaderless-keys.js';
import { type ClusterScenario, clusterScenario } from '../../simulation/cluster-scenario.js';
import { copiesOf } from '../../simulation/leaderless-buckets.js';
import { isUpper, lower, named, options, Story, splitLate, upper } from '../../simulation/leaderless-split-story.js';
import { memoryEngine } from '../../support/memory-engine.js';

const nodes = ['n1', 'n2', 'n3'];

test(
  'the tombstones of both halves are collected after a node has split late',
  clusterScenario(options, async (t, s) => {
    const story = await splitLate(t, s);
    const marked = (): number =>
      ['n1', 'n2']
        .flatMap((node) => [...copiesOf(s.node(node).host).values()])
        .reduce((sum, { marked }) => sum + marked.size, 0);
    t.is(marked(), 2 * 8);
    await s.until(() => marked() === 0, 200_000, 'the tombstones are collected');
    for (const node of ['n1', 'n2', 'n3']) story.on(node).comparing.tell([lower, upper]);
    await s.run(2000);
    const compared = ['n1', 'n2', 'n3'].flatMap((node) => story.on(node).comparing.tell([]).comparisons);
    t.deepEqual(
      compared.map(({ shardId, missing, difference }) => [shardId, missing, difference]).sort(),
      [lower, upper].map((shardId) => [shardId, undefined, undefined]),
    );
  }),
);

/** Reads the bucket as `kvctl backup create` does, which asks n1 first. */
async function backUp(s: ClusterScenario, { bucket }: Story) {
  const silent: string[] = [];
  const parts = { client: s.client.raw, clock: s.client.life.clock };
  const { records } = await s.wait(
    leaderlessStream(parts, nodes, bucket as never, (some) => silent.push(...some)).read(undefined),
  );
  return { records, silent };
}

/** Makes n1 miss the writes of these keys, and then the split. */
async function leaveBehind(s: ClusterScenario, story: Story, keys: readonly string[]): Promise<void> {
  story.delaySplits('n1', true);
  s.isolate(['n1'], 0);
  for (const key of keys) await story.putAt('n2', key);
  await story.split();
  await s.until(() => ['n2', 'n3'].every((node) => copiesOf(s.node(node).host).size === 2), 5000, 'the others split');
  s.mend();
  await s.run(3000);
}

test(
  'a backup waits for a node that is splitting, and does not rely on one that stays behind',
  clusterScenario(options, async (t, s) => {
    const story = new Story(s);
    await story.begin(named(8));
    await leaveBehind(s, story, named(8, 'later'));
    t.deepEqual(await backUp(s, story), { records: 16, silent: ['n1'] });
    s.world.at(500, () => story.delaySplits('n1', false));
    t.deepEqual(await backUp(s, story), { records: 16, silent: [] });
  }),
);

test(
  'a node that has made as many splits at other positions exchanges no clocks',
  clusterScenario(options, async (t, s) => {
    const [story, keys, later] = [new Story(s), named(8), named(24, 'later')];
    await story.begin(keys);
    await leaveBehind(s, story, later);
    // The map of n1 is of another history, in which the lower half is larger.
    const at = 0.75 * ringSize;
    const shards = s.map.shards.map((shard) => ({ ...shard, [shard.id === lower ? 'arcEnd' : 'arcStart']: at }));
    const maps: MapSource = { current: { ...s.map, shards } as ClusterMap, bucket: () => story.bucket };
    Reflect.set(Reflect.get(story.on('n1'), 'layout') as object, 'maps', maps);
    story.delaySplits('n1', false);
    await s.run(5000);
    t.is(copiesOf(s.node('n1').host).size, 2);
    t.true(later.some((key) => isUpper(key) && ringHash(Buffer.from(key)) < at));
    // Its lower half would get the dots of these keys without their objects, and take them for deleted.
    const clockOf = (node: string) => copiesOf(s.node(node).host).get(lower)?.copy.clock;
    t.false(clockOf('n1')?.includes(clockOf('n2') as never));
    for (const key of later) await s.wait(story.beginAt('n1', OperationKind.Get, key));
    await s.run(1000);
    t.deepEqual(await story.scan('n2'), [...keys, ...later]);
  }),
);

/** Stops n1, replaces its leaderless data with what a salvage copies, and starts it apart from the others. */
async function salvage(s: ClusterScenario, damaged: readonly KeyRange[]): Promise<void> {
  const node = s.node('n1');
  // The changes reach the engine, so that only what the salvage copies can restore them.
  await s.run(5000);
  node.crash(false);
  const { engine } = node.machine;
  const [from, to] = [memoryEngine(), memoryEngine()];
  const [copied, replaced] = [from.batch(), engine.batch()];
  for (const [key, value] of engine.dump()) {
    copied.put(key, value);
    if (key[0] === leaderlessTag) replaced.delete(key);
  }
  await writeBatch(copied, true);
  const parts = { from: leaderlessPart(from), to: leaderlessPart(to), damaged };
  await salvageReplicas({ ...parts, clock: systemClock, goesOn: () => {} }, s.map);
  for (const [key, value] of to.dump()) replaced.put(key, value);
  replaced.write(true, () => {});
  await s.run(10);
  s.isolate(['n1'], 0);
  node.start();
  await s.until(() => copiesOf(node.host).size === 2, 10_000, 'the node has both halves');
}

const wholeOn = (s: ClusterScenario, node: string): readonly ShardId[] =>
  [...copiesOf(s.node(node).host).values()].flatMap(({ shardId, isWhole }) => (isWhole ? shardId : []));

test(
  'a salvage drops only the damaged half, which is filled again',
  clusterScenario(options, async (t, s) => {
    const [story, keys] = [new Story(s), named(12)];
    await story.begin(keys);
    await story.split();
    await story.rest();
    const key = Buffer.from(keys.find(isUpper) as string);
    const stored = dataKey(story.bucket.id, ringHash(key), key);
    await salvage(s, [{ gte: stored, lte: stored }]);
    t.deepEqual(wholeOn(s, 'n1'), [lower]);
    s.mend();
    await story.rest();
    for (const node of nodes) t.deepEqual(await story.scan(node), keys, node);
  }),
);

test(
  'a salvage keeps both halves of a replica that the node has not split yet',
  clusterScenario(options, async (t, s) => {
    const [story, keys, own] = [new Story(s), named(8), named(8, 'own')];
    await story.begin(keys);
    await leaveBehind(s, story, []);
    // Only n1 has these writes.
    s.isolate(['n1'], 0);
    t.true(own.some(isUpper));
    for (const key of own) await story.putAt('n1', key);
    await salvage(s, []);
    t.deepEqual(wholeOn(s, 'n1'), [lower, upper]);
    s.mend();
    await story.rest();
    for (const node of nodes) t.deepEqual(await story.scan(node), [...keys, ...own], node);
  }),
);
