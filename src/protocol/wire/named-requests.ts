/**
 * Public requests that one named node executes once, however many copies the client sends (docs/api.md, "During a partition").
 * The subjects are the ordinary ones, so NATS checks the ordinary permissions.
 */

/** The payload of a `$SRV.PING` whose responses are to have a `PassOffer` in the field `offer`. */
export const passRequest = 'pass';

/** `<pass> <receipt subject>`. The receipt subject identifies the request, and gets a new pass when the node has taken it. */
export const onceHeader = 'Kv-Once';

export type PassOffer = {
  /** First token or tokens of the public subjects. Several clusters may respond. */
  readonly prefix: string;
  /** The number of nodes in the cluster. */
  readonly nodes: number;
  /** Absent until every node understands `onceHeader`: an older node would execute each copy. */
  readonly pass?: string;
};
