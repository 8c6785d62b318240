/** A split of leaderless replicas that meets tombstone collection, a backup, a salvage, or a node of another history. */

import test from '#ava';
import { type ShardId, systemClock } from '../../../../src/base/index.js';
import { salvageReplicas } from '../../../../src/node/leaderless/index.js';
import type { LeaderlessMapSource } from '../../../../src/node/leaderless/replicas/shard-layout.js';
import { ringHash, ringSize } from '../../../../src/protocol/ring/index.js';
import { type ClusterMap, OperationKind } from '../../../../src/protocol/wire/index.js';
import type { KeyRange } from '../../../../src/storage/engine/index.js';
import { leaderlessNamespace } from '../../../../src/storage/state-machine/index.js';
import { leaderlessTag } from '../../../../src/storage/state-machine/leaderless-namespace.js';
import { dataKey } from '../../../../src/storage/state-machine/records/keys.js';
import { writeBatch } from '../../../../src/storage/state-machine/records/ranges.js';
import { leaderlessStream } from '../../../../src/tools/backup/create/leaderless-keys.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import {
  isInUpperShard,
  LeaderlessSplitScenario,
  lowerShard,
  numberedKeys,
  splitLate,
  splitScenarioOptions,
  upperShard,
} from '../../../simulation/scenarios/leaderless/leaderless-split-scenario.js';
import { leaderlessReplicasOf } from '../../../simulation/workloads/leaderless-buckets.js';
import { setReadonly } from '../../../support/patching.js';
import { memoryEngine } from '../../../support/storage/memory-engine.js';

const nodes = ['n1', 'n2', 'n3'];

test(
  'the tombstones of both halves are collected after a node has split late',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const story = await splitLate(t, s);
    const marked = (): number =>
      ['n1', 'n2']
        .flatMap((node) => [...leaderlessReplicasOf(s.node(node).host).values()])
        .reduce((sum, { tombstoneKeys }) => sum + tombstoneKeys.size, 0);
    t.is(marked(), 2 * 8);
    await s.until(() => marked() === 0, 200_000, 'the tombstones are collected');
    for (const node of ['n1', 'n2', 'n3'])
      story.leaderlessAt(node).scrubScheduler.requestScrubs([lowerShard, upperShard]);
    await s.runFor(2000);
    const compared = ['n1', 'n2', 'n3'].flatMap(
      (node) => story.leaderlessAt(node).scrubScheduler.requestScrubs([]).comparisons,
    );
    t.deepEqual(
      compared.map(({ shardId, missing, difference }) => [shardId, missing, difference]).sort(),
      [lowerShard, upperShard].map((shardId) => [shardId, undefined, undefined]),
    );
  }),
);

/** Reads the bucket as `kvctl backup create` does, which asks n1 first. */
async function backUp(s: ClusterScenario, { bucket }: LeaderlessSplitScenario) {
  const silent: string[] = [];
  const deps = { client: s.client.raw, clock: s.client.process.clock };
  const { records } = await s.wait(
    leaderlessStream(deps, nodes, bucket as never, (some) => silent.push(...some)).read(undefined),
  );
  return { records, silent };
}

/** Makes n1 miss the writes of these keys, and then the split. */
async function leaveBehind(s: ClusterScenario, story: LeaderlessSplitScenario, keys: readonly string[]): Promise<void> {
  story.delaySplits('n1', true);
  s.isolate(['n1'], 0);
  for (const key of keys) await story.putAt('n2', key);
  await story.split();
  await s.until(
    () => ['n2', 'n3'].every((node) => leaderlessReplicasOf(s.node(node).host).size === 2),
    5000,
    'the others split',
  );
  s.healPartitions();
  await s.runFor(3000);
}

test(
  'a backup waits for a node that is splitting, and does not rely on one that stays behind',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const story = new LeaderlessSplitScenario(s);
    await story.setUp(numberedKeys(8));
    await leaveBehind(s, story, numberedKeys(8, 'later'));
    t.deepEqual(await backUp(s, story), { records: 16, silent: ['n1'] });
    s.world.schedule(500, () => story.delaySplits('n1', false));
    t.deepEqual(await backUp(s, story), { records: 16, silent: [] });
  }),
);

test(
  'a node that has made as many splits at other positions exchanges no clocks',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const [story, keys, later] = [new LeaderlessSplitScenario(s), numberedKeys(8), numberedKeys(24, 'later')];
    await story.setUp(keys);
    await leaveBehind(s, story, later);
    // The map of n1 is of another history, in which the lower half is larger.
    const at = 0.75 * ringSize;
    const shards = s.map.shards.map((shard) => ({ ...shard, [shard.id === lowerShard ? 'arcEnd' : 'arcStart']: at }));
    const maps: LeaderlessMapSource = { current: { ...s.map, shards } as ClusterMap, bucket: () => story.bucket };
    setReadonly(story.leaderlessAt('n1')['layout'], 'maps', maps);
    story.delaySplits('n1', false);
    await s.runFor(5000);
    t.is(leaderlessReplicasOf(s.node('n1').host).size, 2);
    t.true(later.some((key) => isInUpperShard(key) && ringHash(Buffer.from(key)) < at));
    // Its lower half would get the dots of these keys without their objects, and take them for deleted.
    const clockOf = (node: string) => leaderlessReplicasOf(s.node(node).host).get(lowerShard)?.state.clock;
    t.false(clockOf('n1')?.includes(clockOf('n2') as never));
    for (const key of later) await s.wait(story.startAt('n1', OperationKind.Get, key));
    await s.runFor(1000);
    t.deepEqual(await story.scan('n2'), [...keys, ...later]);
  }),
);

/** Stops n1, replaces its leaderless data with what a salvage copies, and starts it apart from the others. */
async function salvage(s: ClusterScenario, damagedRanges: readonly KeyRange[]): Promise<void> {
  const node = s.node('n1');
  // The changes reach the engine, so that only what the salvage copies can restore them.
  await s.runFor(5000);
  node.crash(false);
  const { engine } = node.machine;
  const [from, to] = [memoryEngine(), memoryEngine()];
  const [copied, replaced] = [from.batch(), engine.batch()];
  for (const [key, value] of engine.dump()) {
    copied.put(key, value);
    if (key[0] === leaderlessTag) replaced.delete(key);
  }
  await writeBatch(copied, true);
  const deps = { sourceEngine: leaderlessNamespace(from), targetEngine: leaderlessNamespace(to), damagedRanges };
  await salvageReplicas({ ...deps, clock: systemClock, throwIfAborted: () => {} }, s.map);
  for (const [key, value] of to.dump()) replaced.put(key, value);
  replaced.write(true, () => {});
  await s.runFor(10);
  s.isolate(['n1'], 0);
  node.start();
  await s.until(() => leaderlessReplicasOf(node.host).size === 2, 10_000, 'the node has both halves');
}

const wholeOn = (s: ClusterScenario, node: string): readonly ShardId[] =>
  [...leaderlessReplicasOf(s.node(node).host).values()].flatMap(({ shardId, isComplete }) =>
    isComplete ? shardId : [],
  );

test(
  'a salvage drops only the damaged half, which is filled again',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const [story, keys] = [new LeaderlessSplitScenario(s), numberedKeys(12)];
    await story.setUp(keys);
    await story.split();
    await story.untilSettled();
    const key = Buffer.from(keys.find(isInUpperShard) as string);
    const stored = dataKey(story.bucket.id, ringHash(key), key);
    await salvage(s, [{ gte: stored, lte: stored }]);
    t.deepEqual(wholeOn(s, 'n1'), [lowerShard]);
    s.healPartitions();
    await story.untilSettled();
    for (const node of nodes) t.deepEqual(await story.scan(node), keys, node);
  }),
);

test(
  'a salvage keeps both halves of a replica that the node has not split yet',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const [story, keys, own] = [new LeaderlessSplitScenario(s), numberedKeys(8), numberedKeys(8, 'own')];
    await story.setUp(keys);
    await leaveBehind(s, story, []);
    // Only n1 has these writes.
    s.isolate(['n1'], 0);
    t.true(own.some(isInUpperShard));
    for (const key of own) await story.putAt('n1', key);
    await salvage(s, []);
    t.deepEqual(wholeOn(s, 'n1'), [lowerShard, upperShard]);
    s.healPartitions();
    await story.untilSettled();
    for (const node of nodes) t.deepEqual(await story.scan(node), [...keys, ...own], node);
  }),
);
