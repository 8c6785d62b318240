/**
 * Goal: the manager takes one safe step after another, despite any reports and failures, and stays within its limit of
 * concurrent moves. Method: a virtual clock, with fake node liveness and a fake system shard.
 */
import test from '#ava';
import { type NodeId, type ShardId, shardId } from '../../../../src/base/index.js';
import { movesInFlight, replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { type ClusterMap, isMoving, type MapShard } from '../../../../src/protocol/wire/index.js';
import { aMapNode, defaultClusterSettings } from '../../../support/builders/maps.js';
import { aMap, aReport, busy, moving, n1, n2, n3, n4, n5, notLeader } from './fake-system.js';
import { Fixture, stepMs } from './manager-fixture.js';

test.before(() => initHash());

const five = (shards = 10, fields: Partial<ClusterMap> = {}): ClusterMap => aMap(shards, [n1, n2, n3, n4, n5], fields);
const settledKinds = (fixture: Fixture): readonly string[] =>
  fixture.kinds().filter((kind) => kind !== 'leadersSpread');

test('a node is marked down after exactly downAfterMs, and up once it is back', async (t) => {
  const fixture = await Fixture.start(five());
  for (const state of ['dead', 'left', 'unknown'] as const) {
    fixture.watch.see(n5, state, 59_999);
    await fixture.clock.advance(2 * stepMs);
    t.is(fixture.node(n5).condition, 'up', state);
    fixture.watch.see(n5, state, 60_000);
    await fixture.clock.advance(2 * stepMs);
    t.is(fixture.node(n5).condition, 'down', state);
    fixture.watch.see(n5, 'suspect');
    await fixture.clock.advance(2 * stepMs);
    t.is(fixture.node(n5).condition, 'down', 'suspect is not back');
    fixture.watch.see(n5, 'alive');
    await fixture.clock.advance(2 * stepMs);
    t.is(fixture.node(n5).condition, 'up');
  }
  fixture.watch.see(n5, 'suspect', 1_000_000);
  await fixture.clock.advance(2 * stepMs);
  t.is(fixture.node(n5).condition, 'up', 'who is suspected is not gone');
});

test('draining and drained nodes are not marked down', async (t) => {
  const map = five(10, {
    nodes: [n1, n2, n3, n4, n5].map((id) => aMapNode(id, id === n5 ? { condition: 'drained' } : {})),
  });
  const fixture = await Fixture.start(aMap(10, [n1, n2, n3, n4], { nodes: map.nodes }));
  fixture.watch.see(n5, 'left', 1_000_000);
  await fixture.clock.advance(4 * stepMs);
  t.is(fixture.node(n5).condition, 'drained');
});

test('the replicas of a dead node move to other nodes, maxMoves at a time, until none is left', async (t) => {
  const settings = { ...defaultClusterSettings, maxMoves: 2 };
  const fixture = await Fixture.start(five(10, { settings }));
  fixture.watch.see(n5, 'dead', 60_000);
  const max = await fixture.untilSettled();
  t.is(max, 2);
  t.true(fixture.map.shards.every((shard) => !replicaNodesOf(shard).includes(n5)));
  t.deepEqual(fixture.view().problems, ['n5 is down']);
  t.deepEqual(fixture.fatal, []);
});

test('replicas of a node that drains move away, and then it is drained', async (t) => {
  const fixture = await Fixture.start(five(6));
  await fixture.manager.mapKeeper.change((map) => ({
    kind: 'nodeChanged',
    summary: '',
    nodes: map.nodes.filter(({ id }) => id === n1).map((node) => ({ ...node, condition: 'draining' })),
  }));
  fixture.manager.wake();
  await fixture.clock.advance(2 * stepMs);
  t.is(fixture.shard(0).leaving[0], n1, 'the system shard first');
  t.is(fixture.node(n1).condition, 'draining');
  await fixture.untilSettled();
  await fixture.clock.advance(2 * stepMs);
  t.is(fixture.node(n1).condition, 'drained');
  t.is(fixture.kinds().filter((kind) => kind === 'nodeChanged').length, 2);
});

/** A fixture with one move in progress: shard 1 from n1 to n5. */
async function oneMove(): Promise<Fixture> {
  const spread = aMap(4, [n1, n2, n3, n4], { nodes: [n1, n2, n3, n4, n5].map((id) => aMapNode(id)) });
  const still = { ...spread, settings: { ...defaultClusterSettings, rebalance: false } };
  const fixture = await Fixture.start(still);
  await fixture.manager.mapKeeper.change((map) => {
    const [shard] = moving(map, 1, [n5, n2, n3], [n1]).shards;
    return { kind: 'moveBegan', summary: '', shards: [shard as MapShard] };
  });
  return fixture;
}

test('a move completes on a settled report about the current map entry, not an earlier one', async (t) => {
  const fixture = await oneMove();
  const { epoch } = fixture.shard(1);
  t.is(epoch, 2);
  for (const report of [
    aReport(1, { epoch: epoch - 1 }),
    aReport(1, { epoch: epoch + 1 }),
    aReport(1, { epoch, phase: 'swapping' }),
    aReport(1, { epoch, phase: 'copying' }),
    aReport(2, { epoch }),
    aReport(99, { epoch }),
  ]) {
    fixture.manager.recordReports([report]);
    await fixture.clock.advance(2 * stepMs);
    t.true(isMoving(fixture.shard(1)), JSON.stringify(report));
  }
  fixture.manager.recordReports([aReport(1, { epoch })]);
  await fixture.clock.advance(1);
  t.false(isMoving(fixture.shard(1)), 'at once, not with the next step');
  t.is(fixture.changes.at(-1)?.summary, 'shard 1 off n1');
});

test('a report of an earlier term does not replace a later one, and reports of unknown shards are dropped', async (t) => {
  const fixture = await oneMove();
  fixture.manager.recordReports([aReport(1, { epoch: 2, term: 7, phase: 'copying', matchIndex: 5 })]);
  fixture.manager.recordReports([aReport(1, { epoch: 2, term: 6, phase: 'settled' }), aReport(4000)]);
  await fixture.clock.advance(4 * stepMs);
  t.true(isMoving(fixture.shard(1)));
  t.deepEqual([...fixture.manager.reports.keys()], [1 as ShardId]);
});

test('a node that fails while replicas move to it is replaced, and what it may hold stays listed', async (t) => {
  const fixture = await oneMove();
  fixture.watch.see(n5, 'dead', 60_000);
  await fixture.clock.advance(4 * stepMs);
  const { leaving } = fixture.shard(1);
  t.deepEqual(
    [...leaving].sort(),
    [n1, n5].filter((node) => !replicaNodesOf(fixture.shard(1)).includes(node)),
  );
  t.false(replicaNodesOf(fixture.shard(1)).includes(n5));
  await fixture.untilSettled();
  t.deepEqual(fixture.shard(1).leaving, []);
});

test('a step that the busy system shard refused is repeated in full', async (t) => {
  const fixture = await Fixture.start(five(10));
  fixture.watch.see(n5, 'dead', 60_000);
  fixture.system.fates.push(busy(), 'ok', busy(), busy());
  await fixture.untilSettled();
  t.deepEqual(fixture.system.fates, [], 'all of them were met');
  t.true(fixture.map.shards.every((shard) => !replicaNodesOf(shard).includes(n5)));
  t.deepEqual(fixture.fatal, []);
});

test('after a write with an unknown outcome nothing more changes in this term, and the next manager continues', async (t) => {
  const fixture = await Fixture.start(five(10));
  await fixture.clock.advance(2 * stepMs);
  const before = fixture.changes.length;
  fixture.system.fates.push(notLeader());
  fixture.watch.see(n5, 'dead', 60_000);
  await fixture.clock.advance(10 * stepMs);
  t.is(fixture.changes.length, before);
  t.deepEqual(fixture.fatal, []);
  fixture.manager.stop();
  fixture.system.leaderTerm = 2;
  await fixture.begin();
  await fixture.untilSettled();
  t.true(fixture.map.shards.every((shard) => !replicaNodesOf(shard).includes(n5)));
});

test('a new manager continues the moves of the previous one, and starts no more than the limit allows', async (t) => {
  const settings = { ...defaultClusterSettings, maxMoves: 3 };
  const fixture = await Fixture.start(five(10, { settings }));
  fixture.watch.see(n5, 'dead', 60_000);
  await fixture.clock.advance(2 * stepMs);
  t.is(movesInFlight(fixture.map), 3);
  const moved = fixture.moving.map(({ id }) => id);
  fixture.manager.stop();
  await fixture.clock.advance(10 * stepMs);
  fixture.system.leaderTerm = 2;
  await fixture.begin();
  await fixture.clock.advance(4 * stepMs);
  t.deepEqual(
    fixture.moving.map(({ id }) => id),
    moved,
  );
  t.is(await fixture.untilSettled(), 3);
});

test('without a target node no move starts, the view says why, and a new node is used at once', async (t) => {
  const fixture = await Fixture.start(aMap(4, [n1, n2, n3]));
  fixture.watch.see(n3, 'dead', 60_000);
  await fixture.clock.advance(4 * stepMs);
  t.deepEqual(fixture.moving, []);
  t.deepEqual(fixture.view().problems, [
    'cannot move the replicas of 5 shards off nodes that are down or draining: the replication factor is 3, with only 2 nodes up. Start or add a node',
    'n3 is down',
  ]);
  fixture.watch.see(n4, 'alive');
  await fixture.manager.mapKeeper.change(() => ({ kind: 'nodeJoined', summary: '', nodes: [aMapNode(n4)] }));
  await fixture.untilSettled();
  for (const { id } of [fixture.map.system, ...fixture.map.shards])
    t.true(replicaNodesOf(fixture.shard(id)).includes(n4));
  t.deepEqual(fixture.view().problems, ['n3 is down']);
});

test('a node that is about to be replaced is reported, with the time left', async (t) => {
  const fixture = await Fixture.start(five());
  fixture.watch.see(n2, 'dead', 45_200);
  t.deepEqual(fixture.view().problems, ['n2 is dead; its replicas are moved elsewhere in 15 s']);
});

test('no move is announced for a node that no other node can replace', async (t) => {
  const fixture = await Fixture.start(aMap(4, [n1, n2, n3]));
  fixture.watch.see(n2, 'dead', 45_200);
  t.deepEqual(fixture.view().problems, ['n2 is dead; there is no spare node for its replicas']);
});

test('leaders are balanced once nothing moves, once per set of nodes, and again when zones change', async (t) => {
  const led = (map: ClusterMap): ClusterMap => ({
    ...map,
    shards: map.shards.map((shard) => ({ ...shard, replicas: [n1, n2, n3].map((nodeId) => ({ nodeId })) })),
  });
  const fixture = await Fixture.start(led(aMap(12, [n1, n2, n3])));
  await fixture.clock.advance(8 * stepMs);
  t.deepEqual(fixture.kinds(), ['founded', 'leadersSpread']);
  t.deepEqual(settledKinds(fixture), ['founded']);
  const undo = fixture.map.shards.map((shard) => ({ ...shard, replicas: [n1, n2, n3].map((nodeId) => ({ nodeId })) }));
  await fixture.manager.mapKeeper.change(() => ({ kind: 'settingsChanged', summary: '', shards: undo }));
  await fixture.clock.advance(8 * stepMs);
  t.is(fixture.kinds().at(-1), 'settingsChanged', 'an order about leaders is not undone');
  const settings = { ...defaultClusterSettings, leaderZones: ['elsewhere'] };
  await fixture.manager.mapKeeper.change(() => ({ kind: 'settingsChanged', summary: '', settings }));
  await fixture.clock.advance(8 * stepMs);
  t.is(fixture.kinds().at(-1), 'leadersSpread');
});

test('however often the manager is woken, it runs one step at a time and keeps one timer', async (t) => {
  const fixture = await Fixture.start(five());
  await fixture.clock.advance(2 * stepMs);
  let atOnce = 0;
  let max = 0;
  let steps = 0;
  const { mapKeeper } = fixture.manager;
  const change = mapKeeper.change.bind(mapKeeper);
  mapKeeper.change = async (draft) => {
    max = Math.max(max, ++atOnce);
    steps++;
    try {
      await new Promise<void>((resolve) => fixture.clock.after(3, resolve));
      return await change(draft);
    } finally {
      atOnce--;
    }
  };
  for (let at = 0; at < 50; at++) {
    fixture.manager.wake();
    await fixture.clock.advance(2);
  }
  t.is(max, 1);
  await fixture.clock.advance(100 * stepMs);
  const before = steps;
  await fixture.clock.advance(100 * stepMs);
  t.true(steps - before <= 5 * 101, `${steps - before} changes in 100 steps`);
  fixture.manager.stop();
  await fixture.clock.advance(stepMs);
  t.is(fixture.clock.pendingTimers, 0);
});

test('an error that no later term can repair stops the node', async (t) => {
  const fixture = await Fixture.start(five());
  fixture.watch.livenessOf = () => {
    throw new TypeError('a bug');
  };
  await fixture.clock.advance(2 * stepMs);
  t.regex(String(fixture.fatal[0]), /a bug/);
});

test('the view shows each move with its source and progress, and the moves that wait', async (t) => {
  const settings = { ...defaultClusterSettings, maxMoves: 1 };
  const fixture = await Fixture.start(five(10, { settings }));
  fixture.watch.see(n5, 'dead', 60_000);
  await fixture.clock.advance(2 * stepMs);
  const [shard] = fixture.moving as [MapShard];
  const only = () => fixture.view().moves[0];
  t.like(only(), { shardId: shard.id, from: [n5], phase: 'waiting', progress: null });
  t.is(fixture.view().moves.length, 1);
  t.is(fixture.view().waitingMoves, 5, 'six of thirty replicas were there');
  const to = replicaNodesOf(shard)[0] as NodeId;
  const report = { epoch: shard.epoch, missing: [to], lastIndex: 900 };
  fixture.manager.recordReports([aReport(shard.id, { ...report, phase: 'copying', matchIndex: 300 })]);
  t.like(only(), { to: [to], phase: 'copying', progress: { matchIndex: 300, lastIndex: 900 } });
  await fixture.clock.advance(5000);
  t.true((only()?.ageMs ?? 0) >= 5000);
  const node = fixture.view().nodes.find(({ id }) => id === n5);
  t.like(node, { condition: 'down', liveness: 'dead', leaving: 1, zone: 'z', weight: 1, lastHeardAgoMs: 60_000 });
  const counted = fixture.view().nodes.reduce((sum, { replicas }) => sum + replicas, 0);
  t.is(counted, 3 * 11, 'the system shard with the others');
  t.is(
    fixture.view().nodes.reduce((sum, { preferredLeaders }) => sum + preferredLeaders, 0),
    11,
  );
  t.is(fixture.view().manager, n1);
  t.is(shard.id === shardId(0), false);
});
