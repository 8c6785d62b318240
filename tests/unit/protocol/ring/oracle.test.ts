/**
 * Goal: the production planner finds what an exact planner over dense tables finds. Method: random clusters with bad
 * placements and leaders; the plans must keep the bounds equally well, with exactly the same number of moves.
 */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import {
  equalArcs,
  initHash,
  type PlacedShard,
  type PlacementNode,
  planPlacement,
  spreadLeaders,
} from '../../../../src/protocol/ring/index.js';
import { ceilShare, floorShare } from '../../../../src/protocol/ring/shares.js';
import { fc } from '../../../support/fast-check.js';
import { assign, type NodeLimits } from '../../../support/oracles/exact-assignment.js';
import { fewestMoves, newPlacementCount, tableOf } from '../../../support/oracles/exact-plan.js';
import { sampled } from '../../../support/sampled.js';

test.before(() => initHash());

type Cluster = {
  readonly nodes: readonly PlacementNode[];
  readonly replication: number;
  readonly shards: readonly PlacedShard[];
};

/** Replicas anywhere: too many, too few, in one zone, on nodes that are gone. */
const clusters: fc.Arbitrary<Cluster> = fc
  .record({
    made: fc.array(fc.tuple(fc.nat({ max: 4 }), fc.constantFrom(1, 1, 2, 4, 9)), { minLength: 2, maxLength: 9 }),
    zoneCount: fc.integer({ min: 1, max: 5 }),
    replication: fc.integer({ min: 1, max: 4 }),
    count: fc.integer({ min: 1, max: 40 }),
    max: fc.integer({ min: 0, max: 5 }),
    skew: fc.boolean(),
    picks: fc.iterator(fc.nat({ max: 1000 }), { minLength: Infinity }),
  })
  .map(({ made, zoneCount, replication, count, max, skew, picks }) => {
    const nodes = made.map(([zone, weight], at) => ({ id: nodeId(`n${at}`), zone: `z${zone % zoneCount}`, weight }));
    const known = [...nodes.map(({ id }) => id), nodeId('gone')];
    const pick = (below: number): number => (picks.next().value as number) % below;
    const shards = equalArcs(count).map((arc) => {
      const replicas = Array.from({ length: pick(max + 1) }, () => {
        const [first, second] = [pick(known.length), pick(known.length)];
        return known[skew ? Math.min(first, second) : first] as PlacementNode['id'];
      });
      return { ...arc, replicas: [...new Set(replicas)] };
    });
    return { nodes, replication: Math.min(replication, nodes.length), shards };
  });

test('a plan from any placement is within its bounds, and moves as few replicas as the exact one', async (t) => {
  let kept = 0;
  await fc.assert(
    fc.property(clusters, (cluster) => {
      const { nodes, replication, shards } = cluster;
      const plan = planPlacement(shards, nodes, replication);
      for (const { id, after, minReplicas, maxReplicas } of plan.replicasPerNode) {
        t.true(
          after >= minReplicas && after <= maxReplicas,
          `${id}: ${after} is not within ${minReplicas} and ${maxReplicas}`,
        );
      }
      const zones = [...new Set(nodes.map(({ zone }) => zone))];
      const zoneOf = new Map(nodes.map(({ id, zone }) => [id, zone]));
      for (const { replicas } of plan.target) {
        t.is(new Set(replicas).size, replication);
        t.is(new Set(replicas.map((id) => zoneOf.get(id))).size, Math.min(replication, zones.length));
      }
      t.is(plan.moves.filter(({ to }) => to !== null).length, fewestMoves(plan, shards, nodes, replication));
      kept++;
    }),
    { numRuns: 300 },
  );
  t.is(kept, sampled(300));
});

/** The squared deviation of the loads from their limits, which both planners minimize. */
const breach = (loads: readonly number[], limits: readonly NodeLimits[]): number =>
  loads.reduce((sum, load, at) => {
    const { minReplicas, maxReplicas } = limits[at] as NodeLimits;
    return sum + Math.max(0, load - maxReplicas, minReplicas - load) ** 2;
  }, 0);

test('leaders are as balanced as the exact ones, and change as rarely where they can be even', async (t) => {
  let even = 0;
  await fc.assert(
    fc.property(clusters, ({ nodes, shards: given }) => {
      const ids = nodes.map(({ id }) => id);
      const shards = given.filter(({ replicas }) => replicas.some((id) => ids.includes(id)));
      if (shards.length === 0) return;
      const total = nodes.reduce((sum, { weight }) => sum + weight, 0);
      const limits = nodes.map(({ weight }) => {
        const fair = (shards.length * weight) / total;
        return { fair, minReplicas: Math.max(0, ceilShare(fair - 1)), maxReplicas: floorShare(fair + 1) };
      });
      const present = tableOf(shards, nodes, 1);
      const exact = assign({
        shardCount: shards.length,
        zoneOf: nodes.map((_, at) => at),
        limits,
        replication: 1,
        present,
        allowed: tableOf(shards, nodes),
        rank: new Int32Array(present.length),
      });
      const leaders = spreadLeaders(shards, nodes);
      const exactLoads = nodes.map(
        (_, at) => exact.filter((value, index) => value === 1 && index % nodes.length === at).length,
      );
      const loads = ids.map((id) => [...leaders.values()].filter((leader) => leader === id).length);
      const best = breach(exactLoads, limits);
      t.is(breach(loads, limits), best, `${loads} instead of ${exactLoads}`);
      if (best > 0) return;
      even++;
      const changed = shards.filter(({ shardId, replicas }) => replicas[0] !== leaders.get(shardId)).length;
      t.is(changed, newPlacementCount(exact, present));
    }),
    { numRuns: 300 },
  );
  t.true(even > sampled(30), `${even} clusters could be led evenly`);
});
