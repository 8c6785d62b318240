/**
 * Computes each node's fair share of replicas: its share by weight, as far as its host, zone and region allow.
 *
 * Weight alone cannot decide. With three zones of weights 4, 1 and 1, each zone holds one replica of every shard
 * regardless. So a node's share of an average shard is at most 1, a domain's share stays within its bounds, and the
 * excess goes to the other nodes by weight. These shares can always be met to within one replica, because they are a
 * fractional solution of a flow problem, which then also has an integer solution.
 */
import { lowest } from '../../base/index.js';
import { domainTreeOf, type FailureDomain, type PlacementNode } from './domains.js';

const bisectionSteps = 100;

/** Finds by bisection the level at which the increasing function `shareAt` reaches `targetShare`. */
function bisectLevel(targetShare: number, maxLevel: number, shareAt: (level: number) => number): number {
  let [low, high] = [0, maxLevel];
  for (let step = 0; step < bisectionSteps; step++) {
    const middle = (low + high) / 2;
    if (shareAt(middle) < targetShare) low = middle;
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
  const maxLevel = 1 / lowest(nodes.map(({ weight }) => weight));
  const shareOf = (child: FailureDomain | number, level: number): number =>
    typeof child === 'number'
      ? Math.min(1, level * (nodes[child] as PlacementNode).weight)
      : Math.min(child.maxReplicas, Math.max(child.minReplicas, childSharesOf(child, level)));
  const childSharesOf = ({ children }: FailureDomain, level: number): number =>
    children.reduce<number>((sum, child) => sum + shareOf(child, level), 0);
  const shares = nodes.map(() => 0);
  const divideShare = (domain: FailureDomain, targetShare: number): void => {
    const level = bisectLevel(targetShare, maxLevel, (trialLevel) => childSharesOf(domain, trialLevel));
    for (const child of domain.children) {
      if (typeof child === 'number') shares[child] = shardCount * shareOf(child, level);
      else divideShare(child, shareOf(child, level));
    }
  };
  divideShare(domainTreeOf(nodes, replication), replication);
  return shares;
}

/** A tolerance for the error of the bisection, so that an integer share rounds to itself. */
const epsilon = 1e-6;
export const ceilShare = (share: number): number => Math.ceil(share - epsilon);
export const floorShare = (share: number): number => Math.floor(share + epsilon);
