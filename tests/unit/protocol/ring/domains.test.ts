/**
 * Goal: replicas are spread as evenly as possible over failure domains (hosts, then regions, then zones), and plans
 * move no more than they must. Method: small random clusters, compared with an oracle that tries every set of nodes.
 */
import test from '#ava';
import { type NodeId, nodeId } from '../../../../src/base/index.js';
import {
  DomainSpread,
  equalArcs,
  initHash,
  type PlacedShard,
  type PlacementNode,
  type PlacementPlan,
  placeShards,
  planPlacement,
  spreadLeaders,
} from '../../../../src/protocol/ring/index.js';
import { fc } from '../../../support/fast-check.js';

test.before(() => initHash());

type Nodes = readonly PlacementNode[];

const setsOf = (nodes: Nodes, size: number): readonly Nodes[] =>
  size === 0 ? [[]] : nodes.flatMap((node, at) => setsOf(nodes.slice(at + 1), size - 1).map((rest) => [node, ...rest]));

/** Pairs of replicas that share a domain: the fewer, the more even. */
const pairsIn = (set: Nodes, nameOf: (node: PlacementNode) => unknown): number =>
  set.reduce((sum, node, at) => sum + set.slice(at + 1).filter((other) => nameOf(other) === nameOf(node)).length, 0);

function fewestPairs(sets: readonly Nodes[], nameOf: (node: PlacementNode) => unknown): readonly Nodes[] {
  const fewest = Math.min(...sets.map((set) => pairsIn(set, nameOf)));
  return sets.filter((set) => pairsIn(set, nameOf) === fewest);
}

const nameOf = (ids: readonly NodeId[]): string => [...ids].sort().join();

/**
 * The sets that are most even over hosts; among those, over regions; and among those with the same count in each
 * region, over zones.
 */
function bestSets(nodes: Nodes, replication: number): readonly (readonly NodeId[])[] {
  const byHosts = fewestPairs(setsOf(nodes, replication), ({ host }) => host);
  const byRegions = fewestPairs(byHosts, ({ region }) => region);
  const regionsOf = (set: Nodes): string => String(set.map(({ region }) => region).sort());
  const alike = (set: Nodes): readonly Nodes[] => byRegions.filter((other) => regionsOf(other) === regionsOf(set));
  return byRegions
    .filter((set) => fewestPairs(alike(set), ({ region, zone }) => `${region} ${zone}`).includes(set))
    .map((set) => set.map(({ id }) => id));
}

type Cluster = { readonly nodes: Nodes; readonly replication: number; readonly shards: readonly PlacedShard[] };

/** Hosts of several nodes, or several regions; replicas anywhere. */
const clusters = (maxHosts: number, maxShards: number): fc.Arbitrary<Cluster> =>
  fc
    .record({
      hosts: fc.array(fc.tuple(fc.nat(3), fc.nat(2), fc.constantFrom(1, 1, 2, 3), fc.constantFrom(1, 1, 4)), {
        minLength: 2,
        maxLength: maxHosts,
      }),
      regions: fc.integer({ min: 1, max: 4 }),
      replication: fc.constantFrom(1, 3, 3, 5, 5),
      count: fc.integer({ min: 1, max: maxShards }),
      picks: fc.iterator(fc.nat(1000), { minLength: Infinity }),
    })
    .map(({ hosts, regions, replication, count, picks }) => {
      const nodes = hosts.flatMap(([region, zone, size, weight], host) =>
        Array.from({ length: size }, (_, at) => {
          const whereabouts = { host: `h${host}`, zone: `z${zone}`, region: `r${region % regions}` };
          return { id: nodeId(`n${host}-${at}`), weight, ...whereabouts };
        }),
      );
      const pick = (below: number): number => (picks.next().value as number) % below;
      const shards = equalArcs(count).map((arc) => {
        const replicas = Array.from({ length: pick(7) }, () => nodes[pick(nodes.length + 1)]?.id ?? nodeId('gone'));
        return { ...arc, replicas: [...new Set(replicas)] };
      });
      return { nodes, replication, shards };
    })
    .filter(({ nodes, replication }) => {
      const count = (kind: 'host' | 'region'): number => new Set(nodes.map((node) => node[kind])).size;
      return nodes.length >= replication && nodes.length <= 10 && (count('host') < nodes.length || count('region') > 1);
    });

test('a set of nodes is admitted if and only if none is spread more evenly', async (t) => {
  await fc.assert(
    fc.property(clusters(6, 1), ({ nodes, replication }) => {
      const spread = new DomainSpread(nodes, replication);
      const admitted = setsOf(nodes, replication).filter((set) => {
        spread.clear();
        return spread.addAdmissible(set.map((node) => nodes.indexOf(node))).length === replication;
      });
      t.deepEqual(
        admitted.map((set) => nameOf(set.map(({ id }) => id))),
        bestSets(nodes, replication).map(nameOf),
      );
    }),
    { numRuns: 150 },
  );
});

test('a fresh cluster and a plan from any placement are evenly spread; the plan is within its bounds, and stable', async (t) => {
  await fc.assert(
    fc.property(clusters(7, 40), ({ nodes, replication, shards }) => {
      const best = new Set(bestSets(nodes, replication).map(nameOf));
      const fresh = placeShards(shards, nodes, replication).replicas;
      t.deepEqual(placeShards(shards, nodes.toReversed(), replication).replicas, fresh);
      const plan = planPlacement(shards, nodes, replication);
      const all = [...fresh, ...plan.target.map(({ replicas }) => replicas)];
      t.deepEqual(
        all.map(nameOf).filter((name) => !best.has(name)),
        [],
      );
      t.deepEqual(
        plan.replicasPerNode.filter(
          ({ after, minReplicas, maxReplicas }) => after < minReplicas || after > maxReplicas,
        ),
        [],
      );
      t.deepEqual(planPlacement(plan.target, nodes, replication).moves, []);
    }),
    { numRuns: 150 },
  );
});

/** Dynamic programming over the shards: for every load of the nodes, the fewest moves that lead to it. */
function fewestMoves({ nodes, replication, shards }: Cluster, { replicasPerNode }: PlacementPlan): number {
  const sets = bestSets(nodes, replication);
  let reached = new Map([['', { loads: replicasPerNode.map(() => 0), moves: 0 }]]);
  for (const { replicas } of shards) {
    const next: typeof reached = new Map();
    for (const before of reached.values()) {
      for (const set of sets) {
        const loads = replicasPerNode.map(({ id }, at) => (before.loads[at] as number) + Number(set.includes(id)));
        if (replicasPerNode.some(({ maxReplicas }, at) => (loads[at] as number) > maxReplicas)) continue;
        const moves = before.moves + set.filter((id) => !replicas.includes(id)).length;
        if (moves < (next.get(String(loads))?.moves ?? Number.POSITIVE_INFINITY))
          next.set(String(loads), { loads, moves });
      }
    }
    reached = next;
  }
  const within = [...reached.values()].filter(({ loads }) =>
    replicasPerNode.every(({ minReplicas }, at) => (loads[at] as number) >= minReplicas),
  );
  return Math.min(...within.map(({ moves }) => moves));
}

test('no placement within the rules moves fewer replicas than the plan', async (t) => {
  await fc.assert(
    fc.property(clusters(4, 5), (cluster) => {
      const plan = planPlacement(cluster.shards, cluster.nodes, cluster.replication);
      t.is(plan.moves.filter(({ to }) => to !== null).length, fewestMoves(cluster, plan));
    }),
    { numRuns: 100 },
  );
});

const sixNodes = (more: (at: number) => Partial<PlacementNode>): Nodes =>
  Array.from({ length: 6 }, (_, at) => ({ id: nodeId(`n${at}`), zone: `z${at % 2}`, weight: 1, ...more(at) }));

test('hosts and regions that distinguish no nodes change nothing, nor do regions while a node has none', (t) => {
  const placed = (nodes: Nodes) => placeShards(equalArcs(32), nodes, 5).replicas;
  const plain = placed(sixNodes(() => ({})));
  t.deepEqual(placed(sixNodes((at) => ({ host: `h${at}`, region: 'eu' }))), plain);
  t.deepEqual(placed(sixNodes(() => ({ host: 'one' }))), plain);
  t.deepEqual(placed(sixNodes((at) => (at === 0 ? {} : { region: `r${at % 3}` }))), plain);
});

test('a host whose nodes name different zones holds one replica of a shard all the same', (t) => {
  const nodes = sixNodes((at) => ({ host: `h${at >> 1}` }));
  for (const ids of placeShards(equalArcs(32), nodes, 3).replicas) {
    t.is(new Set(ids.map((id) => nodes.find((node) => node.id === id)?.host)).size, 3);
  }
});

test('a shard is led in the first preferred region that has a replica, and there in a preferred zone', (t) => {
  const nodes = sixNodes((at) => ({ region: `r${at >> 1}` }));
  const on = (...numbers: number[]) => numbers.map((at) => nodeId(`n${at}`));
  const homes = [on(0, 2, 4), on(1, 2, 3), on(0, 1), on(1, 4, 5)];
  const shards = equalArcs(homes.length).map((arc, at) => ({ ...arc, replicas: homes[at] as NodeId[] }));
  const leaders = spreadLeaders(shards, nodes, { leaderRegions: ['r2', 'r1'], leaderZones: ['z1'] });
  t.deepEqual([...leaders.values()], on(4, 3, 1, 5));
});
