/** A node's part in receiving plain requests, as its status reports it. */
import type { NodeId } from '../../../base/index.js';

/**
 * With more leaderless and `available` buckets, every node receives every request. A standby needs two subscriptions per
 * operation for each of them.
 */
export const maxAnyNodeBuckets = 32;

/** Why a node receives requests although another node leads all shards. */
export type StandbyObstacle =
  | 'noLeafLink'
  | 'leafNotBehind'
  | 'leafRefused'
  | 'receiverUnheard'
  | 'routeCut'
  | 'tooManyBuckets'
  | 'subscriptionLimit'
  | 'strays';

export type ReceptionStatus = {
  /** `withdrawn`: the node is cut off from a majority or reaches fewer nodes than another, and leaves requests to the others. */
  readonly role: 'receiver' | 'standby' | 'withdrawn';
  readonly obstacle?: StandbyObstacle;
  /** Why the leaf link does not work, if that is the obstacle and the reason is known. */
  readonly leafProblem?: string;
  /** Set if `leafProblem` is a lasting fault of the link. */
  readonly isLeafDown?: true;
  /** The nodes with a connection that does not respond, and whose subscriptions NATS still has. */
  readonly outvoted?: readonly NodeId[];
  /** The nodes to which this node cannot forward requests, although a third node reaches both. */
  readonly cutOffFrom?: readonly NodeId[];
};
