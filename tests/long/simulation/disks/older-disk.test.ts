/**
 * Goal: a node that starts from an older copy of its disk is handled, whatever the cluster did since and whatever was
 * rolled back with the disk.
 * Method: simulated scenarios (`older-disk-scenarios.ts`).
 */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import type { ClusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import {
  damagedShardsOf,
  keyCount,
  olderDiskScenario,
  randomRollback,
  rebuild,
  replicasOf,
  restart,
  rollbacksFound,
  shard1,
  splitRequestOf,
  startAndRebuild,
  takeDiskImage,
  threeFoundersOf,
} from '../../../simulation/scenarios/disks/older-disk-scenarios.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';
import { logLines } from '../../../support/wordings.js';

const ignoreLogs = ({ cluster }: ClusterScenario): void =>
  void Object.assign(cluster.checks, { observe: () => {}, onApply: () => {} });

test(
  'an engine that is rolled back alone catches up from the log, which still has all entries',
  olderDiskScenario({}, async (t, s) => {
    const [, , node] = threeFoundersOf(s);
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node, 'engine');
    await s.fill(keyCount);
    putBack();
    await restart(s, node);
    t.deepEqual([rollbacksFound(node), replicasOf(node)], [0, old]);
  }),
);

test('a replica with writes that its peers lost unnoticed keeps them and stays out, until the operator rebuilds it', async (t) => {
  const over = new Error('the writes are lost, as the manual says');
  const told = olderDiskScenario({ shards: 1 }, async (_, s) => {
    const [n1, ...two] = threeFoundersOf(s);
    const copies = two.map((node) => takeDiskImage(s, node));
    await s.fill(keyCount);
    await s.runFor(500);
    n1.crash(false);
    // The log checks would fail the scenario here.
    ignoreLogs(s);
    for (const putBack of copies) putBack();
    for (const node of two) node.start();
    await s.put('later', 'of the other history');
    n1.start();
    await s.until(
      () => damagedShardsOf(n1).some(({ shardId }) => shardId === shard1),
      5000,
      'n1 finds the contradiction',
    );
    await s.runFor(3000);
    t.regex(damagedShardsOf(n1).at(-1)?.damage ?? '', /writes that the other replicas lost.*shard rebuild 1 --node n1/);
    t.is(await s.get('data-0'), null);
    rebuild(s, n1, shard1);
    const isRebuilt = (): boolean => n1.host?.status.shards.at(-1)?.role === 'follower';
    await s.until(isRebuilt, 10_000, 'the replica is rebuilt');
    throw over;
  });
  await t.throwsAsync(told(t), { is: over });
});

test(
  'a node whose clock went back with its disk takes an incarnation number above those that its peers know',
  olderDiskScenario({}, async (t, s) => {
    const [, , node] = threeFoundersOf(s);
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node);
    await s.runFor(5000);
    await restart(s, node);
    await s.fill(keyCount);
    const known = node.host?.status.incarnation as number;
    putBack();
    node.clockFault.wallOffsetMs = -60_000;
    await startAndRebuild(s, node, old);
    t.is(node.host?.status.incarnation, known + 1);
  }),
);

test(
  'replicas that were split, moved away and moved here since the copy end up where the map has them',
  olderDiskScenario({ founders: 4 }, async (t, s) => {
    const { replicas } = s.cluster.shardOf(shard1);
    const node = s.node(replicas[2]?.nodeId as string);
    const spare = s.cluster.founders.find(({ id }) => replicas.every(({ nodeId }) => nodeId !== id)) as SimNode;
    const copies = [node, spare].map((each) => [each, replicasOf(each), takeDiskImage(s, each)] as const);
    s.cluster.wasShardMoved = true;
    await s.fill(keyCount);
    await s.manage({ op: 'move', shard: shard1, from: node.id, to: spare.id });
    await s.untilSettled('the replica has moved');
    await s.manage(splitRequestOf(s.cluster.shardOf(2 as ShardId)));
    await s.untilSettled('the shard is split');
    for (const [each, old, putBack] of copies) {
      putBack();
      await startAndRebuild(s, each, old);
    }
    await s.expectFilled(t, keyCount);
  }),
);

test(
  'after a stop of all nodes, a copy with the predecessors of the present replicas gets new ones',
  olderDiskScenario({}, async (t, s) => {
    const nodes = threeFoundersOf(s);
    const [, , node] = nodes;
    const putBack = takeDiskImage(s, node);
    await s.fill(keyCount);
    rebuild(s, node, shard1);
    await s.untilSettled('the replica is rebuilt');
    for (const each of nodes) each.crash(false);
    putBack();
    await s.runFor(2000);
    for (const each of nodes) each.start();
    await s.untilSettled('the node has caught up');
    t.is(s.logCount(logLines.staleReplicaFound), 1);
    await s.expectFilled(t, keyCount);
  }),
);

test(
  'the only replica of a shard continues from the older copy, and the node reports that',
  olderDiskScenario({ replication: 1, shards: 3 }, async (t, s) => {
    const node = s.cluster.founders.find((each) => each !== s.cluster.manager) as SimNode;
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node);
    const forget = s.cluster.checks.takeImage();
    await restart(s, node);
    await s.runFor(2000);
    putBack();
    forget();
    await restart(s, node);
    t.deepEqual([rollbacksFound(node), replicasOf(node)], [1, old]);
    t.is(s.logCount('they continue from the older copy'), 1);
  }),
);

for (const change of ['moved', 'got two more replicas'] as const) {
  test(
    `the only replica of a shard that has ${change} since the disk copy is discarded`,
    olderDiskScenario({ replication: 1, shards: 3 }, async (t, s) => {
      const node = s.cluster.founders.find((each) => each !== s.cluster.manager) as SimNode;
      const shardId = s.map.shards.find(({ replicas }) => replicas[0]?.nodeId === node.id)?.id as ShardId;
      const old = replicasOf(node);
      const putBack = takeDiskImage(s, node);
      await s.fill(keyCount);
      if (change === 'moved') await s.manage({ op: 'move', shard: shardId, from: node.id, to: s.cluster.manager.id });
      else await s.manage({ op: 'settings', set: { replication: 3 } });
      s.cluster.wasShardMoved = true;
      await s.untilSettled('the change is done');
      putBack();
      // The node leads alone until it learns of the change, which the log checks would reject.
      ignoreLogs(s);
      await startAndRebuild(s, node, old);
      await s.expectFilled(t, keyCount);
    }),
  );
}

test(
  'leaderless replicas recover what they lost, and resurrect no deleted key',
  olderDiskScenario({}, async (t, s) => {
    const [, , node] = threeFoundersOf(s);
    const { raw } = s.client;
    await s.manage({ op: 'createBucket', name: 'merging', mode: 'leaderless', merge: 'newest' });
    await s.untilSettled('the bucket is there');
    await s.wait(raw.put('merging', 'deleted', 'old'));
    await s.runFor(2000);
    const old = replicasOf(node);
    const putBack = takeDiskImage(s, node);
    await s.wait(raw.delete('merging', 'deleted'));
    await s.wait(raw.put('merging', 'written', 'new'));
    await s.runFor(3000);
    putBack();
    await startAndRebuild(s, node, old);
    await s.until(() => node.host?.status.counters.leaderlessIncomplete === 0, 10_000, 'the copies are whole');
    await s.runFor(2000);
    for (const other of threeFoundersOf(s)) if (other !== node) other.crash(false);
    const read = (key: string) => s.wait(raw.get('merging', key, { consistency: 'one' }));
    t.is(String((await read('written'))?.value), 'new');
    t.is(await read('deleted'), undefined);
  }),
);

for (const [moment, restarts] of [
  ['before', false],
  ['before', true],
  ['after', true],
] as const) {
  test(
    `a disk from ${moment} a leaderless bucket's creation counts for no strict read until it has caught up${restarts ? ', also after a restart' : ''}`,
    olderDiskScenario({}, async (t, s) => {
      const [holder, lagging, node] = threeFoundersOf(s);
      const { raw } = s.client;
      const early = takeDiskImage(s, node);
      await s.manage({ op: 'createBucket', name: 'strict', mode: 'leaderless', merge: 'newest', strict: true });
      await s.untilSettled('the bucket is there');
      await s.wait(raw.put('strict', 'other', 'old'));
      await s.runFor(2000);
      const putBack = moment === 'before' ? early : takeDiskImage(s, node);
      await s.fill(keyCount);
      await s.runFor(300);
      s.isolate([lagging.id], 0);
      await s.wait(raw.put('strict', 'written', 'new'));
      holder.crash(false);
      putBack();
      s.healPartitions();
      const read = () => s.wait(raw.get('strict', 'written'));
      node.start();
      await s.until(() => rollbacksFound(node) > 0, 10_000, 'it finds that its disk is older');
      if (restarts) {
        await s.runFor(5);
        node.crash(true);
        node.start();
      }
      await s.runFor(4000);
      t.is(rollbacksFound(node), restarts ? 0 : 1);
      await t.throwsAsync(read(), { code: 'NO_QUORUM' });
      holder.start();
      await s.untilSettled('all are back');
      await s.until(() => node.host?.status.counters.leaderlessIncomplete === 0, 10_000, 'the copies are whole');
      t.is(String((await read())?.value), 'new');
    }),
  );
}

test(
  'a disk is rolled back at a random moment among splits, moves and restarts, while clients work',
  olderDiskScenario({ founders: 4, seeds: [1, 2, 3, 4, 5, 6, 7, 8] }, (_, s) => randomRollback(s)),
);
