/** Goal: a change produces exactly the next map, and an invalid map is never accepted. */
import test from '#ava';
import { bucketId, type NodeId, systemShardId } from '../../../../../src/base/index.js';
import { applyChange, assertMapInvariants } from '../../../../../src/node/cluster/map/map-changes.js';
import type { ClusterMap, MapChange } from '../../../../../src/protocol/wire/index.js';
import { aBucket, aMapNode, defaultClusterSettings } from '../../../../support/builders/maps.js';
import { aMap, moving, n1, n2, n3, n4 } from '../fake-system.js';

const map = aMap(4, [n1, n2, n3]);
const change = (fields: Partial<MapChange>): MapChange => ({
  epoch: 2,
  atMs: 1,
  kind: 'nodeChanged',
  summary: '',
  ...fields,
});
const idsOf = ({ nodes }: ClusterMap): readonly NodeId[] => nodes.map(({ id }) => id);

test('a change replaces the nodes and shards it names and leaves all others as they are', (t) => {
  const [first, ...others] = map.shards;
  const moved = { ...(first as ClusterMap['shards'][number]), epoch: 2, leaving: [n4] };
  const node = aMapNode(n4, { zone: 'z4' });
  const next = applyChange(map, change({ nodes: [node], shards: [moved] }));
  t.is(next.epoch, 2);
  t.deepEqual(next.shards, [moved, ...others]);
  t.deepEqual(next.nodes, [...map.nodes, node]);
  t.deepEqual([next.settings, next.buckets, next.raft], [map.settings, map.buckets, map.raft]);
  t.is(map.nodes.length, 3, 'the map before is as it was');
});

test('the system shard is changed by its number', (t) => {
  const system = { ...map.system, epoch: 2, replicas: [{ nodeId: n2 }] };
  const next = applyChange(map, change({ shards: [system] }));
  t.deepEqual(next.system, system);
  t.deepEqual(next.shards, map.shards);
});

test('nodes are in order of their ids, and one that is named again is replaced', (t) => {
  const early = aMapNode('a' as NodeId);
  const drained = aMapNode(n2, { condition: 'draining' });
  const next = applyChange(map, change({ nodes: [drained, early] }));
  t.deepEqual(idsOf(next), ['a' as NodeId, n1, n2, n3]);
  t.is(next.nodes[2]?.condition, 'draining');
});

test('a node is removed, and settings are replaced', (t) => {
  const larger = applyChange(map, change({ nodes: [aMapNode(n4)] }));
  t.deepEqual(idsOf(applyChange(larger, change({ epoch: 3, removedNodes: [n4] }))), [n1, n2, n3]);
  const settings = { ...defaultClusterSettings, maxMoves: 9 };
  t.deepEqual(applyChange(map, change({ settings })).settings, settings);
});

test('a change that does not follow the map is refused', (t) => {
  for (const epoch of [0, 1, 3]) t.throws(() => applyChange(map, change({ epoch })), { message: /does not follow/ });
});

test('invalid maps are refused: duplicate nodes and replicas, replicas on unknown nodes, no replicas', (t) => {
  const wrong: readonly (readonly [ClusterMap, RegExp])[] = [
    [{ ...map, nodes: [...map.nodes, aMapNode(n1)] }, /a node is in the map twice/],
    [moving(map, 1, [n1, n1, n2], []), /shard 1 has two replicas on one node/],
    [moving(map, 1, [n1, n2, n3], [n3]), /shard 1 has two replicas on one node/],
    [moving(map, 1, [n1, n2, n4], []), /shard 1 is on n4, which is not in the map/],
    [moving(map, 1, [n1, n2], [n4]), /shard 1 is on n4, which is not in the map/],
    [moving(map, systemShardId, [n4], []), /shard 0 is on n4/],
    [moving(map, 3, [], [n1]), /shard 3 has no replica/],
  ];
  for (const [each, message] of wrong) t.throws(() => assertMapInvariants(each), { message });
  t.throws(() => applyChange(map, change({ removedNodes: [n3] })), { message: /n3, .* the map/ });
  t.notThrows(() => assertMapInvariants(map));
});

test('the map remembers removed buckets by their ids alone, also those that a map of format 2 had marked', (t) => {
  const [five, six] = [aBucket({ id: bucketId(5), name: 'five' }), aBucket({ id: bucketId(6), name: 'six' })];
  const marked = { ...map, level: 2, buckets: [...map.buckets, { ...five, isRemoved: true }, six] };
  const raised = applyChange(marked, change({ kind: 'levelRaised', level: 15 }));
  t.deepEqual([raised.buckets, raised.removedBuckets], [[...map.buckets, six], [[5, 5]]]);
  const removal = change({ epoch: 3, kind: 'bucketRemoved', buckets: [{ ...six, isRemoved: true }] });
  const next = applyChange(raised, removal);
  t.deepEqual([next.buckets, next.removedBuckets], [map.buckets, [[5, 6]]]);
  t.throws(() => applyChange(next, change({ epoch: 4, buckets: [five] })), {
    message: /bucket 5 is both removed and live/,
  });
});

test('buckets are ordered by id, one that is named again is replaced, and names are unique', (t) => {
  const five = aBucket({ id: bucketId(5), name: 'five' });
  const next = applyChange(map, change({ kind: 'bucketCreated', buckets: [five] }));
  t.deepEqual(next.buckets, [...map.buckets, five]);
  const removed = { ...five, isRemoved: true };
  const third = applyChange(next, change({ epoch: 3, kind: 'bucketRemoved', buckets: [removed] }));
  t.deepEqual([third.buckets, third.removedBuckets], [map.buckets, [[5, 5]]]);
  const again = { ...five, id: bucketId(4) };
  t.deepEqual(applyChange(third, change({ epoch: 4, buckets: [again] })).buckets, [...map.buckets, again]);
  t.throws(() => applyChange(next, change({ epoch: 3, buckets: [again] })), { message: /two buckets have one name/ });
  t.throws(() => assertMapInvariants({ ...map, buckets: [five, removed] }), {
    message: /a bucket id is in the map twice/,
  });
});
