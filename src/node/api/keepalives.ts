/**
 * Keepalives (heartbeats) for long polls. They tell clients that this node still holds their requests, since nothing
 * else would reveal that it has died. Each keepalive subject gets one message, with the number of requests that name
 * it.
 *
 * Invariant: a node that cannot receive sends no keepalives. Before each round it sends itself a message through NATS
 * and waits for it, because a connection can fail in one direction only.
 */
import { type Clock, emptyBytes, type NodeId } from '../../base/index.js';
import type { Bus, BusSubscription } from '../../protocol/transport/index.js';
import { badRequest, quoted } from './fields.js';

const everyMs = 500;

/** One keepalive subject, shared by all requests that name it. */
export class HeldKeepalive {
  waiting = 0;
  /** The pages that the waiting requests have been pushed, in all. A client that has fewer has lost one. */
  pushed = 0;

  constructor(
    readonly subject: string,
    private readonly all: Map<string, HeldKeepalive>,
  ) {}

  /** `pushed` is the request's own number of pushed pages. */
  release(pushed = 0): void {
    this.pushed -= pushed;
    if (--this.waiting === 0) this.all.delete(this.subject);
  }
}

export class Keepalives {
  private readonly held = new Map<string, HeldKeepalive>();
  private isBeating = false;
  private readonly echoes: string;
  private readonly subscription: BusSubscription;
  private lastEcho = 0;

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
    private readonly nodeId: NodeId,
    /** Keeps a client from making the node publish to a subject that the client may not publish to. */
    private readonly mayAnswer: (subject: string) => boolean,
  ) {
    this.echoes = bus.newInbox();
    // Only the latest echo counts, because a delayed one proves nothing about the connection now.
    this.subscription = bus.subscribe('client', `${this.echoes}.*`, ({ subject }) => {
      if (subject === `${this.echoes}.${this.lastEcho}`) this.beat();
    });
  }

  /**
   * Sends keepalives to the subject until the result is released. Throws BAD_REQUEST for one of the cluster's own
   * subjects.
   */
  hold(subject: string): HeldKeepalive {
    if (!this.mayAnswer(subject))
      throw badRequest(`cannot send heartbeats to ${quoted(subject)}; set beat to an inbox subject of your own`);
    let held = this.held.get(subject);
    if (held === undefined) {
      held = new HeldKeepalive(subject, this.held);
      this.held.set(subject, held);
    }
    held.waiting++;
    if (!this.isBeating) this.beatLater();
    return held;
  }

  private beatLater(): void {
    this.isBeating = this.held.size > 0;
    if (!this.isBeating) return;
    this.clock.after(everyMs, () => {
      this.bus.publish('client', `${this.echoes}.${++this.lastEcho}`, emptyBytes);
      this.beatLater();
    });
  }

  private beat(): void {
    for (const { subject, waiting, pushed } of this.held.values()) {
      const report = { node: this.nodeId, waiting, ...(pushed > 0 && { pushed }) };
      this.bus.publish('client', subject, Buffer.from(JSON.stringify(report)));
    }
  }

  stop(): void {
    this.subscription.unsubscribe();
  }
}
