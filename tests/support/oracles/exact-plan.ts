/**
 * Uses the oracle (`exact-assignment.ts`) to find the minimum number of moves that a placement's rules and bounds
 * allow.
 */
import type { PlacedShard, PlacementNode, PlacementPlan } from '../../../src/protocol/ring/index.js';
import { assign, type NodeLimits } from './exact-assignment.js';

/** 1 where one of the shard's first `maxReplicas` replicas is on the node, at `shard * nodes.length + node`. */
export const tableOf = (
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  maxReplicas = Number.POSITIVE_INFINITY,
): Uint8Array =>
  Uint8Array.from(
    shards.flatMap(({ replicas }) => nodes.map(({ id }) => (replicas.slice(0, maxReplicas).includes(id) ? 1 : 0))),
  );

/** The number of placements in an assignment that do not exist at present. */
export const newPlacementCount = (assigned: Uint8Array, present: Uint8Array): number =>
  assigned.filter((value, at) => value === 1 && present[at] === 0).length;

/** The minimum number of replicas that any plan within the bounds of `plan` moves. */
export function fewestMoves(
  { replicasPerNode }: PlacementPlan,
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
): number {
  const zones = [...new Set(nodes.map(({ zone }) => zone))];
  const present = tableOf(shards, nodes);
  const assigned = assign({
    shardCount: shards.length,
    zoneOf: nodes.map(({ zone }) => zones.indexOf(zone)),
    limits: nodes.map(({ id }) => replicasPerNode.find((load) => load.id === id) as NodeLimits),
    replication,
    present,
    rank: new Int32Array(present.length),
  });
  return newPlacementCount(assigned, present);
}
