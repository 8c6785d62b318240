/**
 * What this client cannot know while running nodes are out of its reach. That changes only the wording: margins,
 * readiness and exit codes count such a node as failed. Pure.
 */
import { majorityOf, type NodeId, type ShardId } from '../../base/index.js';
import type { ClusterHealth } from '../../protocol/health/index.js';

export const outOfReachPhrases = [
  'runs, but cannot be reached through this nats-server',
  'run, but cannot be reached through this nats-server',
] as const;

export const nodesOutOfReach = ({ nodes }: Pick<ClusterHealth, 'nodes'>): readonly NodeId[] =>
  nodes.filter(({ isHeardByPeers }) => isHeardByPeers).map(({ id }) => id);

/** The shards that seem to have stopped, but may work with the replicas that are out of reach. */
export function shardsInUnknownState(health: ClusterHealth): readonly ShardId[] {
  const outOfReach = nodesOutOfReach(health);
  return health.allShards
    .filter(({ state, shard: { replicas, leaving } }) => {
      if (state === 'works' || state === 'lost') return false;
      const holders = [...replicas.map(({ nodeId }) => nodeId), ...leaving];
      const running = holders.filter((id) => health.isUp(id) || outOfReach.includes(id));
      return running.some((id) => outOfReach.includes(id)) && running.length >= majorityOf(replicas.length);
    })
    .map(({ shard }) => shard.id);
}
