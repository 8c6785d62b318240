/**
 * How many replicas each node should hold: its part by weight, as far as its host, zone and region let it.
 *
 * Weight alone cannot decide: of three zones of weights 4, 1 and 1 each holds one replica of every shard, whatever the
 * weights say. So a node's part of an average shard is at most 1, a domain's part within its bounds, and
 * what does not fit goes to the others by weight. Such parts can always be met to a whole replica: they are a fractional
 * solution of a flow, and flows have whole ones.
 */
import { lowest } from '../../base/index.js';
import { type Domain, domainsOf, type PlacementNode } from './domains.js';

const halvings = 100;

/** The level at which the increasing `partAt` reaches `wanted`. */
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

/** Bisection leaves a share a hair beside its value; a whole share must round to itself. */
const hair = 1e-6;
export const wholeUp = (share: number): number => Math.ceil(share - hair);
export const wholeDown = (share: number): number => Math.floor(share + hair);
