/** The input of the health model: what each node reported about itself. The reports are of slightly different moments. */
import type { NodeId } from '../../base/index.js';
import type { NodeStatus, ShardStatus } from '../wire/index.js';

/** `silent`: the node is subscribed to its subject but does not respond. `down`: the subject has no subscriber. */
export type NodeState = 'up' | 'silent' | 'down';

export type SurveyedNode = {
  readonly id: NodeId;
  readonly state: NodeState;
  /** Set only if the node is up. */
  readonly status: NodeStatus | undefined;
  /** The node did not respond, but other nodes have heard from it since. The model still counts it as failed. */
  readonly isHeardByPeers?: true;
};

export type ReplicaReport = { readonly id: NodeId; readonly node: NodeStatus; readonly replica: ShardStatus };

export const isDiskFull = ({ disk, wal }: NodeStatus): boolean => disk?.state === 'full' || wal.isFull;
