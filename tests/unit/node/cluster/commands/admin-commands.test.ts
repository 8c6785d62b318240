/**
 * Goal: an admin command does what it says and is idempotent, and an invalid one is refused with a code that says why.
 */
import test from '#ava';
import {
  isRingraftError,
  lowestServedLevel,
  type NodeId,
  newestFeatureLevel,
  systemShardId,
} from '../../../../../src/base/index.js';
import * as orders from '../../../../../src/node/cluster/commands/admin-commands.js';
import { applyChange } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ChangeDraft } from '../../../../../src/node/cluster/map/map-keeper.js';
import { replicaNodesOf } from '../../../../../src/node/cluster/placement/planning.js';
import type { ClusterMap, ClusterSettings, MapNode } from '../../../../../src/protocol/wire/index.js';
import { aMapNode, defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aMap, aReport, moving, n1, n2, n3, n4, n5 } from '../fake-system.js';

const four = aMap(4, [n1, n2, n3], { nodes: [n1, n2, n3, n4].map((id) => aMapNode(id)) });

const refusal = (run: () => unknown): string => {
  try {
    return `done: ${JSON.stringify(run())}`;
  } catch (error) {
    return isRingraftError(error) ? error.code : String(error);
  }
};

/** The map after applying the draft, which must be defined. */
function after(map: ClusterMap, draft: ChangeDraft | undefined): ClusterMap {
  if (draft === undefined) throw new Error('no change');
  return applyChange(map, { ...draft, epoch: map.epoch + 1, atMs: 0 });
}

const nodeIn = (map: ClusterMap, id: NodeId): MapNode | undefined => map.nodes.find((node) => node.id === id);
const be = (map: ClusterMap, id: NodeId, condition: MapNode['condition']): ClusterMap => ({
  ...map,
  nodes: map.nodes.map((node) => (node.id === id ? { ...node, condition } : node)),
});
const joining = (id: string, zone: unknown = 'z', weight: unknown = 1) =>
  ({ op: 'join', node: { id, zone, weight, level: newestFeatureLevel } }) as Parameters<typeof orders.joinNode>[1];

test('join: a new node is up with its reported attributes; a known node is unchanged', (t) => {
  const joined = after(four, orders.joinNode(four, joining('n5', 'east', 2.5)));
  t.deepEqual(nodeIn(joined, n5), { id: n5, zone: 'east', weight: 2.5, condition: 'up' });
  t.is(orders.joinNode(joined, joining('n5', 'west', 9)), undefined);
});

test("join: a node that does not support the records' feature level is permanently refused, known or not", (t) => {
  const asking = (id: string, level: number) => ({ op: 'join', node: { id, zone: 'z', weight: 1, level } }) as const;
  const held: ClusterMap = { ...four, level: lowestServedLevel };
  const risen: ClusterMap = { ...four, level: newestFeatureLevel };
  for (const id of ['n5', 'n4']) {
    t.is(
      refusal(() => orders.joinNode(risen, asking(id, lowestServedLevel))),
      'CONFIG',
      id,
    );
    t.is(
      refusal(() => orders.joinNode(held, asking(id, lowestServedLevel), newestFeatureLevel)),
      'CONFIG',
      'directories are marked, the map is to follow',
    );
  }
  t.is(orders.joinNode(risen, asking('n5', newestFeatureLevel))?.kind, 'nodeJoined');
  t.is(orders.joinNode(held, asking('n5', lowestServedLevel))?.kind, 'nodeJoined');
});

test('join: invalid names, zones and weights are refused', (t) => {
  for (const id of ['', 'N5', 'n 5', 'n.5', '-n5', 'x'.repeat(64)])
    t.is(
      refusal(() => orders.joinNode(four, joining(id))),
      'BAD_REQUEST',
      id,
    );
  for (const zone of ['', 'A', 'a.b', 7, null])
    t.is(
      refusal(() => orders.joinNode(four, joining('n5', zone))),
      'BAD_REQUEST',
      String(zone),
    );
  for (const weight of [0, -1, 1001, Number.NaN, '1', null])
    t.is(
      refusal(() => orders.joinNode(four, joining('n5', 'z', weight))),
      'BAD_REQUEST',
      String(weight),
    );
});

test('join: a cluster has no more nodes than its failure detector can watch', (t) => {
  let full = four;
  while (full.nodes.length < 1023)
    full = {
      ...full,
      nodes: [...full.nodes, ...(orders.joinNode(full, joining(`m${full.nodes.length}`))?.nodes ?? [])],
    };
  full = after(full, orders.joinNode(full, joining('last')));
  t.is(orders.joinNode(full, joining('last')), undefined);
  t.throws(() => orders.joinNode(full, joining('n5')), { code: 'BAD_REQUEST', message: /maximum of 1024 nodes/ });
});

test('drain: the node is draining; a repeat changes nothing', (t) => {
  const drained = after(four, orders.drainNode(four, 'n2'));
  t.is(nodeIn(drained, n2)?.condition, 'draining');
  t.is(orders.drainNode(drained, 'n2'), undefined);
  t.is(orders.drainNode(be(four, n2, 'drained'), 'n2'), undefined);
});

test('drain: refused if too few nodes would remain for the replicas; an empty node may always go', (t) => {
  const three = aMap(4, [n1, n2, n3]);
  t.is(
    refusal(() => orders.drainNode(three, 'n2')),
    'BAD_REQUEST',
  );
  t.is(
    refusal(() => orders.drainNode(be(four, n4, 'down'), 'n2')),
    'BAD_REQUEST',
    'a node that is down does not count',
  );
  t.is(
    refusal(() => orders.drainNode(four, 'n9')),
    'NOT_FOUND',
  );
  t.is(nodeIn(after(be(four, n3, 'down'), orders.drainNode(be(four, n3, 'down'), 'n4')), n4)?.condition, 'draining');
});

test('drain: the refusal compares the nodes that would remain with the replication factor', (t) => {
  t.throws(() => orders.drainNode(be(four, n4, 'down'), 'n2'), {
    message: 'cannot drain n2: that would leave 2 nodes up, fewer than the replication factor of 3. Add a node first',
  });
});

test('drain: a node that is down may be drained, so that it is not waited for', (t) => {
  const down = be(four, n3, 'down');
  t.is(nodeIn(after(down, orders.drainNode(down, 'n3')), n3)?.condition, 'draining');
});

test('recommission: a drained or draining node is up again; one that is up stays, one that is down is refused', (t) => {
  for (const condition of ['draining', 'drained'] as const) {
    const gone = be(four, n2, condition);
    t.is(nodeIn(after(gone, orders.recommission(gone, 'n2')), n2)?.condition, 'up');
  }
  t.is(orders.recommission(four, 'n2'), undefined);
  t.is(
    refusal(() => orders.recommission(be(four, n2, 'down'), 'n2')),
    'BAD_REQUEST',
  );
  t.is(
    refusal(() => orders.recommission(four, 'n9')),
    'NOT_FOUND',
  );
});

test('decommission: a node with replicas is drained, an empty one is removed, the last one never', (t) => {
  const draining = after(four, orders.decommission(four, 'n2'));
  t.is(nodeIn(draining, n2)?.condition, 'draining');
  t.is(orders.decommission(draining, 'n2'), undefined, 'it is being drained already');
  const without = after(four, orders.decommission(four, 'n4'));
  t.is(nodeIn(without, n4), undefined);
  const alone = aMap(1, [n1], { replication: 1, nodes: [aMapNode(n1)] });
  const empty = { ...alone, shards: [], system: { ...alone.system, replicas: [] } };
  t.is(
    refusal(() => orders.decommission(empty, 'n1')),
    'BAD_REQUEST',
  );
  t.is(
    refusal(() => orders.decommission(four, 'n9')),
    'NOT_FOUND',
  );
});

test('decommission: a node that replicas are still leaving is not removed', (t) => {
  const map = moving(be(four, n4, 'draining'), 1, [n1, n2, n3], [n4]);
  t.is(orders.decommission(map, 'n4'), undefined);
});

test('setNode: zone and weight change together or alone; a repeat changes nothing', (t) => {
  const set = (fields: object) => orders.setNodeAttributes(four, { op: 'setNode', node: 'n2', ...fields });
  t.like(nodeIn(after(four, set({ zone: 'b' })), n2), { zone: 'b', weight: 1 });
  t.like(nodeIn(after(four, set({ weight: 3 })), n2), { zone: 'z', weight: 3 });
  t.like(nodeIn(after(four, set({ zone: 'b', weight: 3 })), n2), { zone: 'b', weight: 3 });
  t.is(set({}), undefined);
  t.is(set({ zone: 'z', weight: 1 }), undefined);
  t.is(
    refusal(() => set({ weight: 0 })),
    'BAD_REQUEST',
  );
  t.is(
    refusal(() => set({ zone: 'B' })),
    'BAD_REQUEST',
  );
  t.is(
    refusal(() => orders.setNodeAttributes(four, { op: 'setNode', node: 'n9', weight: 2 })),
    'NOT_FOUND',
  );
});

const move = (map: ClusterMap, shard: number, from: string, to: string) =>
  orders.moveReplica(map, { op: 'move', shard, from, to });

test('move: the replica moves and keeps its position in the order; a repeat changes nothing', (t) => {
  const moved = after(four, move(four, 1, 'n2', 'n4'));
  const [shard] = moved.shards;
  t.deepEqual(shard === undefined ? [] : [replicaNodesOf(shard), shard.leaving], [[n1, n4, n3], [n2]]);
  t.is(move(moved, 1, 'n2', 'n4'), undefined);
  t.deepEqual(after(four, move(four, systemShardId, 'n1', 'n4')).system.leaving, [n1], 'the system shard too');
});

test('move: each kind of invalid request has its code', (t) => {
  t.is(
    refusal(() => move(four, 99, 'n1', 'n4')),
    'WRONG_SHARD',
  );
  t.is(
    refusal(() => move(four, 1, 'n9', 'n4')),
    'NOT_FOUND',
  );
  t.is(
    refusal(() => move(four, 1, 'n1', 'n9')),
    'NOT_FOUND',
  );
  t.is(
    refusal(() => move(four, 1, 'n1', 'n2')),
    'BAD_REQUEST',
    'there is one already',
  );
  t.is(
    refusal(() => move(four, 1, 'n1', 'n1')),
    'BAD_REQUEST',
    'to where it is',
  );
  const five = { ...four, nodes: [...four.nodes, aMapNode(n5)] };
  t.is(
    refusal(() => move(five, 1, 'n5', 'n4')),
    'BAD_REQUEST',
    'there is none to move',
  );
  for (const condition of ['down', 'draining', 'drained'] as const)
    t.is(
      refusal(() => move(be(four, n4, condition), 1, 'n1', 'n4')),
      'BAD_REQUEST',
      condition,
    );
  t.is(
    refusal(() => move(moving(five, 1, [n1, n2, n5], [n3]), 1, 'n1', 'n4')),
    'BUSY',
  );
});

const early = aReport(1, { phase: 'copying', missing: [n4], epoch: 1 });
const underWay = moving(four, 1, [n4, n2, n3], [n1]);

test('cancelMove: the replicas return to where they were; a repeat, or a shard that is not moving, changes nothing', (t) => {
  for (const phase of ['waiting', 'copying'] as const) {
    const cancelled = after(underWay, orders.cancelMove(underWay, 1, { ...early, phase }));
    const [shard] = cancelled.shards;
    t.deepEqual(shard === undefined ? [] : [replicaNodesOf(shard), shard.leaving], [[n1, n2, n3], [n4]]);
  }
  t.is(orders.cancelMove(four, 1, undefined), undefined);
});

test('cancelMove: CONFLICT once voters change, before a leader has reported, or when the source node is leaving', (t) => {
  const cancel = (report: Parameters<typeof orders.cancelMove>[2], map = underWay): string =>
    refusal(() => orders.cancelMove(map, 1, report));
  t.is(cancel({ ...early, phase: 'swapping' }), 'CONFLICT');
  t.is(cancel({ ...early, phase: 'settled', missing: [] }), 'CONFLICT');
  t.is(cancel({ ...early, missing: [] }), 'CONFLICT', 'the new one votes already');
  t.is(cancel({ ...early, epoch: 0 }), 'CONFLICT', 'a report about an earlier entry');
  t.is(cancel(undefined), 'CONFLICT');
  for (const condition of ['draining', 'down'] as const)
    t.is(cancel(early, be(underWay, n1, condition)), 'CONFLICT', condition);
  const five = { ...four, nodes: [...four.nodes, aMapNode(n5)] };
  const retargeted = moving(five, 1, [n4, n2, n3], [n5, n1]);
  t.is(cancel(early, be(retargeted, n1, 'draining')), 'CONFLICT', 'it does not return to an abandoned target');
  t.is(
    refusal(() => orders.cancelMove(underWay, 99, early)),
    'WRONG_SHARD',
  );
});

test('settings: the named settings change together; a repeat changes nothing', (t) => {
  const set: Partial<ClusterSettings> = {
    downAfterMs: 5000,
    maxMoves: 9,
    snapshotBytesPerSecond: 65_536,
    leaderZones: ['a', 'b'],
    rebalance: false,
  };
  t.deepEqual(after(four, orders.changeSettings(four, set)).settings, set);
  t.deepEqual(after(four, orders.changeSettings(four, { maxMoves: 2 })).settings, {
    ...defaultClusterSettings,
    maxMoves: 2,
  });
  t.is(orders.changeSettings(four, {}), undefined);
  t.is(orders.changeSettings(four, defaultClusterSettings), undefined);
});

test('settings: invalid values and unknown names are refused, inherited ones too', (t) => {
  const wrong: readonly (readonly [string, unknown])[] = [
    ...[999, 1.5, '5000', null, -1].map((value) => ['downAfterMs', value] as const),
    ...[0, 1.5, Number.POSITIVE_INFINITY].map((value) => ['maxMoves', value] as const),
    ['snapshotBytesPerSecond', 65_535],
    ...['a', ['A'], [7], {}].map((value) => ['leaderZones', value] as const),
    ['rebalance', 'yes'],
    ...['maxmoves', 'constructor', 'toString', '__proto__'].map((name) => [name, 1] as const),
  ];
  for (const [name, value] of wrong) {
    const set = JSON.parse(`{${JSON.stringify(name)}: ${JSON.stringify(value)}}`) as Partial<ClusterSettings>;
    t.is(
      refusal(() => orders.changeSettings(four, set)),
      'BAD_REQUEST',
      `${name} ${JSON.stringify(value)}`,
    );
  }
});

test('settings: a level pins the cluster, never below the current level or above what this version supports', (t) => {
  const risen: ClusterMap = { ...four, level: 19 };
  t.is(after(four, orders.changeSettings({ ...four, level: 18 }, { level: 18 })).settings.level, 18);
  t.is(after(risen, orders.changeSettings(risen, { level: 19 })).settings.level, 19);
  t.is(after(risen, orders.changeSettings(risen, { level: 0 })).settings.level, 0);
  for (const [map, level, reason] of [
    [risen, 18, /cannot hold the feature level at 18: the cluster is already at 19/],
    [four, newestFeatureLevel + 1, /level must be at most \d+, the highest feature level of this version, not \d+/],
  ] as const) {
    t.regex(t.throws(() => orders.changeSettings(map, { level })).message, reason);
  }
  for (const level of [-1, 1.5, '1', null]) {
    t.is(
      refusal(() => orders.changeSettings(four, { level: level as number })),
      'BAD_REQUEST',
    );
  }
});
