/**
 * The vocabulary of fault injection:
 * - A *host* is one node and its broker (nats-server), which fail together on a network. It has the node's name.
 * - An *endpoint* is one of a host's processes: `n1` is the node, and `nats-n1` its broker.
 * - A *link* is one direction between two endpoints: two brokers, or a broker and its own node.
 */
export type FaultEndpoint = string;

export const brokerOf = (nodeId: string): FaultEndpoint => `nats-${nodeId}`;

export type Link = { readonly from: FaultEndpoint; readonly to: FaultEndpoint };

/** The effect of a fault on one link. Omitted properties are not affected. */
export type LinkEffect = {
  /**
   * Nothing arrives while the link is cut. Data that TCP still buffers arrives afterwards, as after a real partition.
   */
  readonly cut?: boolean;
  readonly delayMs?: number;
  /**
   * A uniform random deviation from `delayMs`, up to this amount either way. The bytes of a connection stay in order.
   */
  readonly jitterMs?: number;
  /** The fraction of packets lost, from 0 to 1. TCP retransmits them, so the visible effect is delay. */
  readonly lossShare?: number;
  readonly bytesPerSecond?: number;
};

/** A network fault: a set of link effects that are injected and removed together. */
export type LinkFault = {
  readonly id: string;
  /** A human-readable description, such as "n1, n2 | n3, n4, n5". */
  readonly description: string;
  readonly effects: readonly (Link & { readonly effect: LinkEffect })[];
};

/** The result of a probe for one pair of brokers: whether a message published at `from` reached `to`. */
export type ProbeResult = {
  readonly from: FaultEndpoint;
  readonly to: FaultEndpoint;
  readonly reached: boolean;
  /** The latency, if the message arrived. */
  readonly afterMs?: number;
};

/** Controls the links of a local cluster that has one broker per node. The effects of all active faults add up. */
export type FaultControl = {
  /**
   * Resolves once the fault is active. Rejects with CONFLICT if its id is in use, and with BAD_REQUEST if the back end
   * does not support it.
   */
  inject(fault: LinkFault): Promise<void>;
  /** Returns false if no fault has that id. */
  remove(id: string): Promise<boolean>;
  /** Removes all faults, and returns their number. */
  heal(): Promise<number>;
  list(): Promise<readonly LinkFault[]>;
  /** Ends the connections on these links with a TCP reset, and returns their number. */
  reset(links: readonly Link[]): Promise<number>;
  /**
   * Publishes a message of about `bytes` from every broker to every other one, and waits until all have arrived or
   * `timeoutMs` has passed.
   */
  probe(timeoutMs: number, bytes?: number): Promise<readonly ProbeResult[]>;
};
