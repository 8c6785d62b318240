/**
 * Splits of leaderless replicas, in scripted scenarios on a simulated cluster: nodes that split late or crash, halves
 * that move, and shards that were split in a map of format 14.
 */
import test from '#ava';
import {
  isRingraftError,
  type NodeId,
  newestFeatureLevel,
  type ShardId,
  systemShardId,
} from '../../../../src/base/index.js';
import { ReplicaSet } from '../../../../src/node/leaderless/replicas/replica-set.js';
import { leaderlessSubject, OperationKind } from '../../../../src/protocol/wire/index.js';
import { SystemKind, systemKey } from '../../../../src/storage/state-machine/records/keys.js';
import { undoable } from '../../../support/patching.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import { splitShardsServedWhole } from '../../workloads/scan-ignoring-splits.js';
import { TrafficMonitor } from '../../world/traffic.js';
import { oldDataManagement, stopWithOldData } from '../cluster/old-data.js';
import { clusterScenario } from '../cluster-scenario.js';
import {
  isInUpperShard,
  LeaderlessSplitScenario,
  lowerShard,
  numberedKeys,
  splitLate,
  splitScenarioOptions,
  upperShard,
} from './leaderless-split-scenario.js';

test(
  'a half moves with its leaderless keys, old tokens still cover them, and a scan of the whole shard is refused',
  clusterScenario({ ...splitScenarioOptions, spares: 3 }, async (t, s) => {
    const [story, keys, later] = [new LeaderlessSplitScenario(s), numberedKeys(12), numberedKeys(6, 'later')];
    await story.setUp(keys);
    const { since } = await story.watch('n1');
    await story.put(later.slice(0, 3));
    await story.split();
    await story.put(later.slice(3));
    await story.untilSettled();
    t.like(await story.watch('n2', since), { isReset: false, changes: later.map((key) => `put ${key}`) });
    await story.moveUpperAway();
    t.deepEqual(
      ['n1', 'n4'].map((node) => [...leaderlessReplicasOf(s.node(node).host).keys()]),
      [[lowerShard], [upperShard]],
    );
    const all = [...keys, ...later];
    t.true(all.some(isInUpperShard) && !all.every(isInUpperShard));
    t.deepEqual(await story.scan(), all);
    t.deepEqual(await s.wait(splitShardsServedWhole(s.map, s.cluster.members, 'carts')), []);
    t.deepEqual(await story.backup('n5'), { keys: all, silent: [] });
  }),
);

const splitsLate = clusterScenario(splitScenarioOptions, async (t, s) => {
  await splitLate(t, s);
});

test('a node that splits late loses no key and revives none', splitsLate);

test.serial(
  'with the mutant clock-counts-outside-its-arc, a key is lost',
  findsMutant('clock-counts-outside-its-arc', /^the final keys of n\d/, splitsLate),
);

test.serial(
  'with the mutant half-gets-dots-only, the other nodes lack its writes',
  findsMutant('half-gets-dots-only', /^the keys after the late writes/, splitsLate),
);

test(
  'a read that spans a split does not give the dots of one half to the other',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const [story, keys] = [new LeaderlessSplitScenario(s), numberedKeys(8)];
    await story.setUp(keys);
    story.delaySplits('n1', true);
    await story.split();
    await s.until(
      () => ['n2', 'n3'].every((node) => leaderlessReplicasOf(s.node(node).host).size === 2),
      5000,
      'the others split',
    );
    const key = keys.find(isInUpperShard) as string;
    // The second write replaces the first, so a clock that got only its dot would keep a gap.
    for (let times = 0; times < 2; times++) await story.putAt('n2', key);
    await s.runFor(50);
    // The first peer does not respond, and the second is asked after the split.
    const first = s.map.shards[0]?.replicas.find(({ nodeId }) => nodeId !== 'n1')?.nodeId as NodeId;
    const heal = new TrafficMonitor(s.cluster.network).dropMatching(
      ({ from, message }) => from === 'n1' && message.subject === leaderlessSubject('sim', first),
    );
    const read = story.startAt('n1', OperationKind.Get, key);
    story.delaySplits('n1', false);
    t.is(String((await s.wait(read)).value), 'v');
    heal();
    await story.untilSettled();
    const actor = leaderlessReplicasOf(s.node('n2').host).get(upperShard)?.state.actor as number;
    const hasDot = (shardId: ShardId): boolean | undefined =>
      leaderlessReplicasOf(s.node('n1').host).get(shardId)?.state.clock.has(actor, 2);
    t.deepEqual([hasDot(lowerShard), hasDot(upperShard)], [false, true]);
  }),
);

const movesHalfBelowLevel = clusterScenario(
  { ...splitScenarioOptions, spares: 3, management: { ...splitScenarioOptions.management, ...oldDataManagement } },
  async (t, s) => {
    const [story, keys] = [new LeaderlessSplitScenario(s), numberedKeys(12)];
    await story.setUp(keys);
    for (const node of s.cluster.spares) node.start();
    await s.untilSettled('the nodes join', 20_000, () => s.map.nodes.length === 6);
    // In a map of format 14, leaderless data follows neither the split nor the moves of the half.
    const undo = undoable([ReplicaSet], () => {
      ReplicaSet.prototype.openAll = () => {};
      ReplicaSet.prototype.createMissing = () => {};
    });
    try {
      s.network.intercept = ({ message }) => !message.subject.includes('.copies.');
      for (const { id } of s.cluster.nodes) story.delaySplits(id, true);
      await story.split();
      await story.startMovingUpperAway();
      await s.until(() => s.movingShards().length === 0, 20_000, 'the half has moved');
      await s.runFor(1000);
      t.deepEqual(
        ['n1', 'n4'].map((node) => [...leaderlessReplicasOf(s.node(node).host).keys()]),
        [[lowerShard], []],
      );
      await stopWithOldData(s, 14);
    } finally {
      undo();
    }
    const key = keys.find(isInUpperShard) as string;
    s.network.intercept = ({ message }) => !message.payload.includes('"op":"featureLevel"');
    for (const node of s.cluster.nodes) node.start();
    await s.until(() => s.cluster.nodes.every(({ isServing }) => isServing), 20_000, 'the barrier opens');
    // The old holders are slow to hand the half off.
    for (const node of ['n1', 'n2', 'n3']) story.delaySplits(node, true);
    s.network.intercept = () => true;
    await s.until(() => s.map.level === newestFeatureLevel, 20_000, 'the level rises');
    await s.runFor(3000);
    await s.wait(s.client.raw.map());
    t.false(leaderlessReplicasOf(s.node('n4').host).get(upperShard)?.isComplete, 'the half is not complete');
    t.is(String((await s.wait(s.client.raw.get('carts', key)))?.value), key);
    const strict = await s.wait(
      s.client.raw.get('carts', key, { strict: true, timeoutMs: 500 }).catch((error) => error),
    );
    t.true(isRingraftError(strict, 'NO_QUORUM') || String(strict?.value) === key);
    for (const node of ['n1', 'n2', 'n3']) story.delaySplits(node, false);
    await story.untilSettled();
    t.deepEqual([...leaderlessReplicasOf(s.node('n1').host).keys()], [lowerShard]);
    t.deepEqual(await story.scan(), keys);
  },
);

test.serial(
  'a half that moved in a map of format 14 gets its leaderless keys, and is not complete before',
  movesHalfBelowLevel,
);

test.serial(
  'with the mutant former-holders-forgotten, the empty half counts as complete',
  findsMutant('former-holders-forgotten', /^the half is not complete/, movesHalfBelowLevel),
);

test(
  'a node that has lost its engine and starts from an old map does not take the log of a half for that of the whole shard',
  clusterScenario(splitScenarioOptions, async (t, s) => {
    const [story, keys, later] = [new LeaderlessSplitScenario(s), numberedKeys(8), numberedKeys(8, 'later')];
    await story.setUp(keys);
    const node = s.node('n3');
    const mapKey = systemKey(systemShardId, SystemKind.ClusterMap);
    const [, oldMap] = node.machine.engine.dump().find(([key]) => key.equals(mapKey)) as [Buffer, Buffer];
    await story.split();
    await story.put(later);
    await story.untilSettled();
    node.crash(false);
    const batch = node.machine.engine.batch();
    for (const [key] of node.machine.engine.dump()) batch.delete(key);
    batch.put(mapKey, oldMap);
    batch.write(true, () => {});
    await s.runFor(10);
    s.isolate(['n3'], 0);
    node.start();
    await s.until(() => leaderlessReplicasOf(node.host).size > 0, 10_000, 'the node has started');
    t.deepEqual(
      [...leaderlessReplicasOf(node.host).values()].map(({ shardId, isDamaged }) => [shardId, isDamaged]),
      [[lowerShard, true]],
    );
    s.healPartitions();
    await story.untilSettled();
    for (const id of ['n1', 'n2', 'n3']) t.deepEqual(await story.scan(id), [...keys, ...later], id);
  }),
);
