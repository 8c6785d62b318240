/** What a rolling restart waits for besides the health model: the manager's failure detector and the leaders' return. Pure. */
import type { ClusterHealth, NotReadyReason } from '../../protocol/health/index.js';
import type { ClusterView, Liveness } from '../../protocol/wire/index.js';

/** Why a node does not count as back yet. */
export type NotRejoinedReason = NotReadyReason | { readonly type: 'notAlive'; readonly liveness: Liveness };

/** A ready node is back once the manager hears from it, and so will not replace it. `view` is undefined without a manager. */
export function notRejoinedReason(
  id: string,
  health: ClusterHealth,
  view: ClusterView | undefined,
): NotRejoinedReason | undefined {
  const reason = health.reasonNotReady(id);
  if (reason !== undefined || view === undefined) return reason;
  const liveness = view.nodes.find((node) => node.id === id)?.liveness;
  if (liveness === undefined) return { type: 'notInMap' };
  return liveness === 'alive' ? undefined : { type: 'notAlive', liveness };
}

/** Whether every shard is led by its preferred node, as far as that node runs. Until then leaders are being transferred. */
export const areLeadersBalanced = (health: ClusterHealth): boolean =>
  health.allShards.every(({ shard, leader }) => {
    const preferredNode = shard.replicas[0]?.nodeId;
    return preferredNode === undefined || preferredNode === leader || !health.isUp(preferredNode);
  });
