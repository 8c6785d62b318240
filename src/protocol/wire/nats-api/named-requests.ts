/**
 * At-most-once public requests: one named node executes the request once, however many duplicates the client sends
 * (docs/client-authors.md, "During a partition"). They use the ordinary subjects, so NATS checks the ordinary
 * permissions.
 */

/** Every node responds to it. */
export const rollCallSubject = '$SRV.PING.ringraft';

/** The payload of a `$SRV.PING` that requests a `PassOffer` in the field `offer` of each response. */
export const passRequestPayload = 'pass';

/**
 * The header's value is `<pass> <receipt subject>`. The pass is a token that identifies the node that is to execute the
 * request. The receipt subject identifies the request, and receives a new pass when that node has accepted it.
 */
export const atMostOnceHeader = 'Kv-Once';

/**
 * A node does not stop gracefully within this time after it has offered a pass. Clients use a pass for two seconds, and the
 * rest is for their last requests to arrive.
 */
export const passGraceMs = 2500;

export type PassOffer = {
  /** The cluster's prefix of the public subjects. It is needed because several clusters may respond. */
  readonly prefix: string;
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  /** A token that identifies the responding node, for `atMostOnceHeader`. Absent while the node has no cluster map. */
  readonly pass?: string;
};

type RollCallResponse = {
  readonly id?: unknown;
  readonly metadata?: { readonly cluster?: unknown } | undefined;
  readonly offer?: PassOffer;
  /** The number of nodes in the cluster. Only the response to `clusterQueryOf` has it. */
  readonly nodeCount?: number | undefined;
};

export function parseRollCallResponse(payload: Buffer): RollCallResponse {
  try {
    const { id, metadata, offer, nodeCount } = JSON.parse(payload.toString()) as RollCallResponse;
    return { id, metadata, nodeCount, ...(typeof offer?.prefix === 'string' && { offer }) };
  } catch {
    return {};
  }
}
