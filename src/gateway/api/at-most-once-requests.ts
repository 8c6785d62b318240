/**
 * At-most-once execution of requests with the header `Kv-Once`, which a client may send several times. The header
 * carries a *pass*: a token that a node has issued, and that names this node. NATS delivers each copy of the request to
 * any member of the queue group. That member relays it to the pass's node, which executes the first copy and drops the
 * duplicates.
 *
 * Invariants:
 * 1. Only the process that issued a pass accepts it, so a restart cannot make a node execute a request again.
 * 2. A pass is accepted only while the node remembers every request that it has accepted since it issued the pass.
 */
import { type Clock, isNodeId, isRingraftError, type NodeId, pause } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  atMostOnceHeader,
  type ClusterMap,
  type PassOffer,
  passGraceMs,
  relaySubject,
} from '../../protocol/wire/index.js';

/** In a relayed request: the subject that the client sent it to. */
const originalSubjectHeader = 'Kv-Subject';
/** Requests are remembered in two generations of this size. */
export const maxGenerationRequests = 50_000;
/** The value of `Kv-Once`: the pass `<node>/<process>/<generation>`, then the subject on which receipt is confirmed. */
const onceHeaderPattern = /^([^/\s]+)\/([^/\s]+)\/(\d{1,15}) ([!-~]{1,200})$/;

export type AtMostOnceDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly isReplyAllowed: (subject: string) => boolean;
  /** Called once per request, with the header removed. */
  readonly execute: (message: BusMessage) => void;
  readonly refuse: (message: BusMessage, reason: string) => void;
};

export class AtMostOnceRequests {
  private readonly processId: string;
  private generation = 0;
  private seenRequests = new Set<string>();
  private previousSeenRequests = new Set<string>();
  private offersPasses = true;
  private passesInUseUntilMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: AtMostOnceDeps) {
    this.processId = deps.bus.newInbox().split('.').at(-1) ?? '';
  }

  get pass(): string {
    return `${this.deps.nodeId}/${this.processId}/${this.generation}`;
  }

  /** Returns this node's offer in a roll call, or undefined once it has withdrawn its passes. */
  createPassOffer(prefix: string, map: ClusterMap | undefined): PassOffer | undefined {
    if (!this.offersPasses) return undefined;
    if (map === undefined) return { prefix, nodes: 1 };
    if (map.nodes.length > 1) this.passesInUseUntilMs = this.deps.clock.nowMs() + passGraceMs;
    return { prefix, nodes: map.nodes.length, pass: this.pass };
  }

  /** Offers no more passes, and resolves when clients have stopped using those that they have. */
  async withdrawPasses(): Promise<void> {
    const { clock } = this.deps;
    this.offersPasses = false;
    const remainingMs = this.passesInUseUntilMs - clock.nowMs();
    if (remainingMs > 0) await pause(clock, remainingMs);
  }

  listen(): BusSubscription {
    const { bus, cluster, nodeId } = this.deps;
    return bus.subscribe('client', relaySubject(cluster, nodeId), (message) => {
      const { [originalSubjectHeader]: subject, ...headers } = message.headers ?? {};
      if (subject !== undefined) this.receive({ ...message, subject, headers });
    });
  }

  receive(message: BusMessage): void {
    const { bus, nodeId, isReplyAllowed, execute, refuse } = this.deps;
    const { [atMostOnceHeader]: onceValue = '', ...headers } = message.headers ?? {};
    const [, node = '', processId, generation, receiptSubject = ''] = onceHeaderPattern.exec(onceValue) ?? [];
    if (!isNodeId(node) || !isReplyAllowed(receiptSubject)) {
      refuse(message, `header ${atMostOnceHeader} must be a pass and an inbox subject, separated by a space`);
      return;
    }
    if (node !== nodeId) {
      this.relay(node, message);
      return;
    }
    // A copy with an outdated pass is dropped without a response. A refusal would be untrue, because an earlier copy
    // may have been executed.
    if (processId !== this.processId || Number(generation) < this.generation - 1) {
      if (message.replyTo === undefined)
        refuse(message, `the pass in header ${atMostOnceHeader} has expired; request a new pass`);
      return;
    }
    const isFirstCopy = this.markSeen(receiptSubject);
    bus.publish('client', receiptSubject, Buffer.from(this.pass));
    if (isFirstCopy) execute({ ...message, headers });
  }

  /** Records the request, and returns whether this is its first copy. */
  markSeen(receiptSubject: string): boolean {
    if (this.seenRequests.has(receiptSubject) || this.previousSeenRequests.has(receiptSubject)) return false;
    // Copied, because a substring keeps all headers of its message alive.
    this.seenRequests.add(Buffer.from(receiptSubject).toString());
    if (this.seenRequests.size >= maxGenerationRequests) {
      this.previousSeenRequests = this.seenRequests;
      this.seenRequests = new Set();
      this.generation++;
    }
    return true;
  }

  private relay(node: NodeId, message: BusMessage): void {
    const { subject, payload, replyTo, headers } = message;
    const { bus, cluster } = this.deps;
    const options = {
      headers: { ...headers, [originalSubjectHeader]: subject },
      ...(replyTo !== undefined && { replyTo }),
    };
    try {
      bus.publish('client', relaySubject(cluster, node), payload, options);
    } catch (error) {
      // A copy that is too large to relay counts as lost. Another copy may reach the named node directly.
      if (!isRingraftError(error)) throw error;
      if (replyTo === undefined) this.deps.refuse(message, error.message);
    }
  }
}
