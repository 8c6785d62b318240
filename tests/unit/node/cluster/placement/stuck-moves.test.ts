/**
 * Goal: moves go only where there is space, and those that get stuck hold up nothing else. Method: a manager on a virtual
 * clock, with scripted reports and statuses of the shards' leaders.
 */
import test from '#ava';
import type { NodeId, ShardId } from '../../../../../src/base/index.js';
import { cancelMove, drainNode, moveReplica } from '../../../../../src/node/cluster/commands/admin-commands.js';
import { holdsNoReplicas, replicaNodesOf } from '../../../../../src/node/cluster/placement/planning.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { allShards, type MapShard, type NodeStatus } from '../../../../../src/protocol/wire/index.js';
import { aMapNode, defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aMap, aReport, n1, n2, n3, n4, n5 } from '../fake-system.js';
import { Fixture } from '../manager-fixture.js';

test.before(() => initHash());

/** What becomes of a move in one second: it ends, its leader is silent, or its snapshot stands at this many bytes. */
type Script = (shardId: ShardId, targets: readonly NodeId[], nowMs: number) => 'done' | 'silent' | number;

/** Eight shards of 1 MB on n1 to n3, some empty nodes, and one slot for moves. */
async function start(empty: readonly NodeId[], rebalance = true) {
  const nodes = [n1, n2, n3, ...empty].map((id) => aMapNode(id));
  const f = await Fixture.start(
    aMap(8, [n1, n2, n3], { nodes, settings: { ...defaultClusterSettings, maxMoves: 1, rebalance } }),
  );
  const sizes = f.map.shards.map(({ id, arcStart, arcEnd }) => ({ shardId: id, arcStart, arcEnd, bytes: 1e6 }));
  f.manager.loads.recordReport(n1, { periodMs: 1, operations: 0, processorMs: 0, shards: [], sizes });
  const voters = new Map(allShards(f.map).map((shard) => [shard.id, replicaNodesOf(shard)]));
  const sent = new Map<ShardId, number>();
  const learner = { replicaId: 9, matchIndex: 0 };
  f.onStatusRequest = (nodeId, shardId) => {
    const homes = voters.get(shardId) ?? [];
    const shards = [
      {
        shardId,
        role: 'leader',
        detail: { voters: [...homes.keys()], nodes: { ...homes }, learners: [9], followers: [learner] },
      },
    ];
    const sendingSnapshots = [{ shardId, bytes: sent.get(shardId) ?? 0 }];
    f.manager.moveWatch.recordStatus({ nodeId, shards, sendingSnapshots, counters: {} } as unknown as NodeStatus);
  };
  const report = (shard: MapShard, script: Script): void => {
    const missing = replicaNodesOf(shard).filter((node) => !voters.get(shard.id)?.includes(node));
    const outcome = missing.length === 0 ? 'done' : script(shard.id, missing, f.clock.nowMs());
    if (outcome === 'done') {
      voters.set(shard.id, replicaNodesOf(shard));
      f.settle([shard]);
    } else if (outcome !== 'silent') {
      sent.set(shard.id, outcome);
      f.manager.recordReports(
        [aReport(shard.id, { epoch: shard.epoch, phase: 'copying', missing, matchIndex: 0 })],
        n1,
      );
    }
  };
  const run = async (seconds: number, script: Script = () => 'done'): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      for (const shard of f.moving) report(shard, script);
      await f.clock.advance(1000);
    }
  };
  const held = (node: NodeId): number => f.map.shards.filter((shard) => replicaNodesOf(shard).includes(node)).length;
  return { f, run, held, learner };
}

test('a node receives only the shards that leave it space, keeps them when it is full, and gets the rest later', async (t) => {
  const { f, run, held } = await start([n4]);
  f.watch.see(n4, 'alive', 0, { diskSpareBytes: 3.5e6 });
  await run(10);
  t.is(held(n4), 2);
  t.deepEqual(f.view().placement?.warnings, ['n4 does not get its share of replicas: n4 has too little free space']);
  f.watch.see(n4, 'alive', 0, { diskRoom: 'full' });
  const { epoch } = f.map;
  await run(60);
  t.is(f.map.epoch, epoch);
  f.watch.see(n4, 'alive', 0, { diskSpareBytes: 1e9 });
  await run(10);
  t.is(held(n4), 5);
  t.deepEqual(f.view().placement?.warnings, []);
});

test('a drain passes over a full node, and a higher replication factor waits for it', async (t) => {
  const { f, run, held } = await start([n4, n5], false);
  f.watch.see(n4, 'alive', 0, { diskRoom: 'full' });
  await f.manager.mapKeeper.change((map) => drainNode(map, n3));
  await run(15);
  t.deepEqual([f.node(n3).condition, held(n4), held(n5)], ['drained', 0, 8]);
  const settings = { ...f.map.settings, replication: 5 };
  await f.manager.mapKeeper.change(() => ({ kind: 'settingsChanged', summary: '', settings, nodes: [aMapNode(n3)] }));
  await run(5);
  t.deepEqual(f.view().problems, [
    'no node can take a new replica of 9 shards: the disk of n4 is full. Free space or add a node',
  ]);
});

test('a slow move keeps its slot, but does not hold up the repair of lost replicas', async (t) => {
  const { f, run, held } = await start([n4]);
  await run(200, (_id, _targets, nowMs) => nowMs);
  const [slow] = f.moving as [MapShard];
  t.like(f.view(), { moves: [{ stuck: undefined }], waitingMoves: 5 });
  const dead = replicaNodesOf(slow).find((node) => node !== n4) as NodeId;
  f.watch.see(dead, 'dead', 60_000);
  await run(3, (_id, _targets, nowMs) => nowMs);
  t.is(f.moving.length, 1, 'the move has become a repair itself');
  await run(15);
  t.is(held(dead), 0);

  const [shard] = f.map.shards as [MapShard];
  f.watch.see(n5, 'alive');
  f.watch.see(dead, 'alive');
  await f.manager.mapKeeper.change(() => ({ kind: 'nodeJoined', summary: '', nodes: [aMapNode(n5)] }));
  await run(30);
  const homes = replicaNodesOf(f.shard(shard.id));
  const [to, other] = [n1, n2, n3, n4, n5].filter((node) => !homes.includes(node)) as [NodeId, NodeId];
  await f.manager.mapKeeper.change((map) =>
    moveReplica(map, { op: 'move', shard: shard.id, from: homes[0] as NodeId, to }),
  );
  f.watch.see(other, 'dead', 60_000);
  await run(15, (id, _targets, nowMs) => (id === shard.id ? nowMs : 'done'));
  t.deepEqual([holdsNoReplicas(f.map, other), f.moving.map(({ id }) => id)], [true, [shard.id]]);
});

test('a repair whose target hangs frees its slot, and is then given another target', async (t) => {
  const { f, run, held } = await start([n4, n5], false);
  f.watch.see(n3, 'dead', 60_000);
  const script: Script = (_id, targets) => (targets.includes(n4) ? 0 : 'done');
  await run(50, script);
  t.is(held(n5), 8);
  t.deepEqual(f.view().placement?.problems, ['the move of shard 0 is stuck: the new replica on n4 makes no progress']);
  await run(80, script);
  t.deepEqual([holdsNoReplicas(f.map, n3), holdsNoReplicas(f.map, n4)], [true, true]);
});

test('a snapshot that keeps failing does not keep other shards from the only spare node', async (t) => {
  const { f, run, held } = await start([n4], false);
  f.watch.see(n3, 'dead', 60_000);
  await run(200, (id, _targets, nowMs) => (id === 1 ? nowMs % 9000 : 'done'));
  t.is(held(n4), 8);
  t.deepEqual(
    f.view().moves.map(({ shardId, stuck }) => [shardId, stuck]),
    [[1, 'the snapshot for n4 keeps failing']],
  );
});

test('moves of shards without a leader free their slots, but only four for each slot', async (t) => {
  const { f, run } = await start([n4]);
  await run(100, () => 'silent');
  t.deepEqual(
    f.view().moves.map(({ stuck }) => stuck),
    Array(4).fill('the shard has no leader that reports to the manager'),
  );
});

test('a node that each attempt fills is tried less and less often', async (t) => {
  const { f, run } = await start([n4]);
  for (let second = 0; second < 600; second++) {
    f.watch.see(n4, 'alive', 0, holdsNoReplicas(f.map, n4) ? {} : { diskRoom: 'full' });
    await run(1, () => 0);
  }
  // Each attempt takes 30 s, and the pauses are 30, 60, 120 and 240 s.
  t.is(f.changes.filter(({ summary }) => summary.endsWith('-> n4')).length, 5);
});

test('a drain whose leaderless handoff waits for another node says so', async (t) => {
  const { f, run } = await start([n4], false);
  f.watch.see(n4, 'alive', 0, { leaderlessCopies: 2 });
  await f.manager.mapKeeper.change((map) => drainNode(map, n4));
  await run(2);
  t.deepEqual(f.view().problems, []);
  f.watch.see(n2, 'alive', 0, { diskRoom: 'full' });
  t.deepEqual(f.view().problems, [
    'n4 must hand off the leaderless data of 2 shards to all replicas, but the disk of n2 is full',
  ]);
});

test('a long installation is progress, and a refused snapshot is stuck with the reason of its leader', async (t) => {
  const { f, run, learner } = await start([n4]);
  Object.assign(learner, { snapshotProgressAgoMs: 500 });
  await run(40, () => 0);
  t.deepEqual(f.view().problems, []);
  Object.assign(learner, { snapshotFailure: 'EIO' });
  await run(50, () => 0);
  t.is(f.view().moves[0]?.stuck, 'the snapshot for n4 failed: EIO');
});

test('two replicas share a zone for lack of space only if the third is lost', async (t) => {
  const { f, run, held } = await start([n4, n5], false);
  const nodes = [n1, n2, n3, n4, n5].map((id, at) => aMapNode(id, { zone: 'abcca'.charAt(at) }));
  f.watch.see(n4, 'alive', 0, { diskRoom: 'full' });
  await f.manager.mapKeeper.change(() => ({ kind: 'nodeChanged', summary: '', nodes }));
  await f.manager.mapKeeper.change((map) => drainNode(map, n3));
  await run(10);
  t.true(holdsNoReplicas(f.map, n5));
  t.regex(f.view().problems.join(), /^no node .* 9 shards: .* n4 is full/);
  f.watch.see(n3, 'dead', 60_000);
  await run(15);
  t.deepEqual([holdsNoReplicas(f.map, n3), held(n5)], [true, 8]);
});

test('a new replica makes progress while it gains on the log, not while it falls behind', async (t) => {
  const { f } = await start([n4]);
  await f.clock.advance(1000);
  const [{ id, epoch }] = f.moving as [MapShard];
  let [matchIndex, lastIndex] = [1, 10_000];
  const stuckAt = async (entriesPerStep: number): Promise<string | undefined> => {
    for (let step = 0; step < 10; step++) {
      matchIndex += entriesPerStep;
      lastIndex += 100;
      f.manager.recordReports([aReport(id, { epoch, phase: 'copying', missing: [n4], matchIndex, lastIndex })], n1);
      await f.clock.advance(5000);
    }
    return f.view().moves.find(({ shardId }) => shardId === id)?.stuck;
  };
  t.is(await stuckAt(50), 'the new replica on n4 does not catch up with the log');
  t.is(await stuckAt(110), undefined);
});

test('a cancelled move returns to its source, not to an earlier target, and stays there while others are stuck', async (t) => {
  const { f, run } = await start([n4, n5]);
  const homes = replicaNodesOf(f.shard(1));
  await run(2, () => 0);
  const [{ id }] = f.moving as [MapShard];
  const cancel = async (shardId: ShardId): Promise<void> => {
    await f.manager.mapKeeper.change((map) => cancelMove(map, shardId, f.manager.reports.get(shardId)));
    f.manager.moveQueue.dropShardFromPlan(f.map, shardId);
  };
  await cancel(id);
  await run(2, () => 'silent');
  await f.manager.mapKeeper.change((map) => moveReplica(map, { op: 'move', shard: id, from: n1, to: n4 }));
  await f.manager.mapKeeper.change((map) => moveReplica(map, { op: 'move', shard: id, from: n4, to: n5 }, true));
  await run(1, () => 0);
  await cancel(id);
  t.deepEqual(replicaNodesOf(f.shard(id)).toSorted(), homes.toSorted());
  await run(40, () => 'silent');
  t.deepEqual(replicaNodesOf(f.shard(id)).toSorted(), homes.toSorted());
});
