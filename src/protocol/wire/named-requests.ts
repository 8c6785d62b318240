/**
 * At-most-once public requests: one named node executes the request once, however many duplicates the client sends
 * (docs/api.md, "During a partition"). They use the ordinary subjects, so NATS checks the ordinary permissions.
 */

/** The payload of a `$SRV.PING` that requests a `PassOffer` in the field `offer` of each response. */
export const passRequest = 'pass';

/**
 * The header's value is `<pass> <receipt subject>`. The receipt subject identifies the request, and receives a new pass
 * when the node has accepted it.
 */
export const onceHeader = 'Kv-Once';

export type PassOffer = {
  /** The cluster's prefix of the public subjects. It is needed because several clusters may respond. */
  readonly prefix: string;
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  /** Absent until every node understands `onceHeader`, because an older node would execute every duplicate. */
  readonly pass?: string;
};
