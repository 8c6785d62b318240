/**
 * Computes each node's fair share of replicas: its share by weight, as far as its host, zone and region allow.
 *
 * Weight alone cannot decide. With three zones of weights 4, 1 and 1, each zone holds one replica of every shard
 * regardless. So a node's share of an average shard is at most 1, a domain's share stays within its bounds, and the
 * excess goes to the other nodes by weight. These shares can always be met to within one replica, because they are a
 * fractional solution of a flow problem, which then also has an integer solution.
 */
import { lowest } from '../../base/index.js';
import { type Domain, domainsOf, type PlacementNode } from './domains.js';

const halvings = 100;

/** Finds by bisection the level at which the increasing function `partAt` reaches `wanted`. */
function levelOf(wanted: number, highest: number, partAt: (level: number) => number): number {
  let [low, high] = [0, highest];
  for (let at = 0; at < halvings; at++) {
    const middle = (low + high) / 2;
    if (partAt(middle) < wanted) low = middle;
    else high = middle;
  }
  return high;
}

/** The expected number of replicas on each of `nodes`, in their order; the sum is `shardCount * replication`. */
export function fairShares(
  nodes: readonly PlacementNode[],
  shardCount: number,
  replication: number,
): readonly number[] {
  const highest = 1 / lowest(nodes.map(({ weight }) => weight));
  const partOf = (part: Domain | number, level: number): number =>
    typeof part === 'number'
      ? Math.min(1, level * (nodes[part] as PlacementNode).weight)
      : Math.min(part.most, Math.max(part.least, partsOf(part, level)));
  const partsOf = ({ parts }: Domain, level: number): number =>
    parts.reduce<number>((sum, part) => sum + partOf(part, level), 0);
  const shares = nodes.map(() => 0);
  const divide = (domain: Domain, wanted: number): void => {
    const level = levelOf(wanted, highest, (at) => partsOf(domain, at));
    for (const part of domain.parts) {
      if (typeof part === 'number') shares[part] = shardCount * partOf(part, level);
      else divide(part, partOf(part, level));
    }
  };
  divide(domainsOf(nodes, replication), replication);
  return shares;
}

/** A tolerance for the error of the bisection, so that an integer share rounds to itself. */
const epsilon = 1e-6;
export const wholeUp = (share: number): number => Math.ceil(share - epsilon);
export const wholeDown = (share: number): number => Math.floor(share + epsilon);
