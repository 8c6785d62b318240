/** Decides how the console offers to take a node out of the cluster. */
import type { NodeSummary } from '../../messages/cluster.js';

export type NodeAction = 'drain' | 'decommission';

/**
 * A node that has just failed is likely to return, so it can only be drained, which can be undone. Removal is offered
 * once an operator has drained the node, or the manager has given up waiting for it.
 */
export function nodeActionOf({ condition, state }: Pick<NodeSummary, 'condition' | 'state'>): NodeAction {
  return condition === 'up' || (condition === 'down' && state === 'up') ? 'drain' : 'decommission';
}
