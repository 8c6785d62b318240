/** What the cluster map says about where shards are led, and which nodes receive requests. */
import { type NodeId, supports } from '../../base/index.js';
import { type ClusterMap, levelOf } from './cluster-map.js';

/** A forced recovery or a removal may drop a node before the manager has named another. */
const ifListed = ({ nodes }: ClusterMap, node: NodeId | undefined): NodeId | undefined =>
  nodes.some(({ id }) => id === node) ? node : undefined;

/** The node that should lead every data shard. Undefined while leaders are spread. */
export const leadingNodeOf = (map: ClusterMap): NodeId | undefined =>
  map.leadership?.mode === 'packed' ? ifListed(map, map.leadership.node) : undefined;

/** The node that takes the shards when the leading node stops or dies, if there is one. */
export const successorOf = (map: ClusterMap): NodeId | undefined =>
  map.leadership?.mode === 'packed' ? ifListed(map, map.leadership.successor) : undefined;

/** Whether nodes may leave requests to a single receiver. */
export const allowsOneReceiver = (map: ClusterMap): boolean =>
  supports(levelOf(map), 'receivers') && map.settings.receivers !== 'all';
