import type { SimNode } from '../../world/sim-node.js';
import type { Scenario } from '../scenario.js';

/** Whether the node has applied the leader's whole log of the scenario's shard. */
export const hasCaughtUp = (s: Scenario, node: SimNode): boolean => {
  const leader = s.leaderOf(s.shard);
  const raft = s.groupOf(node, s.shard)?.raft;
  return leader !== undefined && raft?.appliedIndex === s.group(leader, s.shard).raft.lastIndex;
};

/** Waits until the node has caught up, and returns the milliseconds that took. */
export const untilCaughtUp = (s: Scenario, node: SimNode, maxMs = 20_000): Promise<number> =>
  s.until(() => hasCaughtUp(s, node), maxMs, `${node.id} catches up`);
