/** The port through which the node's APIs join their queue groups. */

import type { NodeId } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';

/** Which nodes get a subject's requests: only the receiver while the cluster has one, or every node. */
export type SubscriptionReach = 'receiver' | 'every-node';

export type Reception = {
  /**
   * Joins a queue group on the client lane. `subjectsOf` returns the parts of `subject` that belong to one bucket, so that
   * every node can stay subscribed for the buckets that need no leader.
   */
  subscribe(
    reach: SubscriptionReach,
    subject: string,
    queue: string,
    handler: (message: BusMessage) => void,
    subjectsOf?: (bucket: string) => readonly string[],
  ): BusSubscription;
  /** The weight that a sole subscriber needs. It is above 1 while NATS keeps the subscriptions of a silent node. */
  readonly outvotingWeight: number;
  /** Whether this node hears no majority, or reaches fewer nodes than another. */
  readonly isCutOff: boolean;
  /** Whether a node that reaches more nodes, and serves the same subjects, takes this node's requests. */
  readonly hasBetterCover: boolean;
  /** Whether the node neither responds to probes nor sends Raft messages, although NATS has its connection. */
  isFrozen(node: NodeId): boolean;
};

/** The reception of a service that runs without a cluster node: it always subscribes, once. */
export const alwaysSubscribedReception = (bus: Bus): Reception => ({
  subscribe: (_reach, subject, queue, handler) => bus.subscribe('client', subject, handler, { queue }),
  outvotingWeight: 1,
  isCutOff: false,
  hasBetterCover: false,
  isFrozen: () => false,
});
