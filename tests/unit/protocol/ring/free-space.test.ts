/**
 * Goal: planning with limited disks overfills none, repairs all that it can, and comes to an end. Method: random clusters
 * in which a node has died and others have joined; each plan is carried out before the next is made.
 */
import test from '#ava';
import { type NodeId, nodeId, type ShardId, seededRandom } from '../../../../src/base/index.js';
import {
  equalArcs,
  initHash,
  type PlacedShard,
  placeShards,
  planPlacement,
} from '../../../../src/protocol/ring/index.js';
import { sampled } from '../../../support/sampled.js';

test.before(() => initHash());

test('plans fill no disk, leave only shards unrepaired that fit nowhere, lose no zone by balancing, and converge', (t) => {
  for (let seed = 1; seed <= sampled(2000, 40); seed++) {
    const random = seededRandom(seed);
    const below = (end: number): number => random.nextU32() % end;
    const all = Array.from({ length: 5 + below(4) }, (_, at) => ({
      id: nodeId(`n${at}`),
      zone: `z${below(4)}`,
      weight: 1,
    }));
    const arcs = equalArcs(2 + below(14));
    const { replicas } = placeShards(arcs, all.slice(0, 3 + below(2)), 3);
    let shards: readonly PlacedShard[] = arcs.map((arc, at) => ({ ...arc, replicas: replicas[at] as NodeId[] }));
    const nodes = all.slice(1);
    const sizes = new Map(arcs.map(({ shardId }) => [shardId, below(10)]));
    const spare = new Map(nodes.map(({ id }) => [id, [0, below(40), 1000][below(3)] as number]));
    const freeSpace = {
      ignoresDomains: true,
      spareBytes: (id: NodeId) => spare.get(id) ?? 0,
      shardBytes: (id: ShardId) => sizes.get(id) ?? 0,
    };
    const isDamaged = (shard: PlacedShard): boolean => shard.replicas.includes(nodeId('n0'));
    const zonesOf = (shard?: PlacedShard): number =>
      new Set(all.filter(({ id }) => shard?.replicas.includes(id)).map(({ zone }) => zone)).size;
    let plan = planPlacement(shards, nodes, 3, { freeSpace });
    for (let round = 0; plan.moves.length > 0 && round < 10; round++) {
      for (const { shardId, to } of plan.moves) {
        spare.set(to as NodeId, freeSpace.spareBytes(to as NodeId) - freeSpace.shardBytes(shardId));
        t.true(freeSpace.spareBytes(to as NodeId) > 0, `seed ${seed}: ${to} is overfilled`);
      }
      for (const { shardId, from } of plan.moves)
        spare.set(from as NodeId, freeSpace.spareBytes(from as NodeId) + freeSpace.shardBytes(shardId));
      const { target } = plan;
      t.true(
        shards.every((shard, at) => isDamaged(shard) || zonesOf(target[at]) >= zonesOf(shard)),
        `seed ${seed}`,
      );
      shards = target;
      plan = planPlacement(shards, nodes, 3, { freeSpace });
    }
    t.deepEqual(plan.moves, [], `seed ${seed}`);
    const damaged = shards.filter(isDamaged);
    t.deepEqual(
      plan.unplaced,
      damaged.map(({ shardId }) => shardId),
      `seed ${seed}`,
    );
    for (const { shardId, replicas: homes } of damaged)
      t.true(
        nodes.every(({ id }) => homes.includes(id) || freeSpace.spareBytes(id) <= freeSpace.shardBytes(shardId)),
        `seed ${seed}`,
      );
  }
});
