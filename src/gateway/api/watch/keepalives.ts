/**
 * Keepalives (heartbeats) for long polls. They tell clients that this node still holds their requests, since nothing
 * else would reveal that it has died. Each keepalive subject gets one message, with the number of requests that name
 * it.
 *
 * Invariant: a node that cannot receive sends no keepalives. Before each round it sends itself a message through NATS
 * and waits for it, because a connection can fail in one direction only.
 */
import { type Clock, emptyBytes, type NodeId } from '../../../base/index.js';
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import { badRequest, quoted } from '../requests/fields.js';

const keepaliveIntervalMs = 500;

/** One keepalive subject, shared by all requests that name it. */
export class KeepaliveSubject {
  waiting = 0;
  /** The pages that the waiting requests have been pushed, in all. A client that has fewer has lost one. */
  pushed = 0;

  constructor(
    readonly subject: string,
    private readonly registry: Map<string, KeepaliveSubject>,
  ) {}

  /** `pushed` is the request's own number of pushed pages. */
  release(pushed = 0): void {
    this.pushed -= pushed;
    if (--this.waiting === 0) this.registry.delete(this.subject);
  }
}

export class Keepalives {
  private readonly bySubject = new Map<string, KeepaliveSubject>();
  private isEchoScheduled = false;
  private readonly echoInbox: string;
  private readonly subscription: BusSubscription;
  private lastEchoNumber = 0;

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
    private readonly nodeId: NodeId,
    /** Keeps a client from making the node publish to a subject that the client may not publish to. */
    private readonly isReplyAllowed: (subject: string) => boolean,
  ) {
    this.echoInbox = bus.newInbox();
    // Only the latest echo counts, because a delayed one proves nothing about the connection now.
    this.subscription = bus.subscribe('client', `${this.echoInbox}.*`, ({ subject }) => {
      if (subject === `${this.echoInbox}.${this.lastEchoNumber}`) this.sendKeepalives();
    });
  }

  /**
   * Sends keepalives to the subject until the result is released. Throws BAD_REQUEST for one of the cluster's own
   * subjects.
   */
  acquire(subject: string): KeepaliveSubject {
    if (!this.isReplyAllowed(subject))
      throw badRequest(`cannot send heartbeats to ${quoted(subject)}; set beat to an inbox subject of your own`);
    let keepalive = this.bySubject.get(subject);
    if (keepalive === undefined) {
      keepalive = new KeepaliveSubject(subject, this.bySubject);
      this.bySubject.set(subject, keepalive);
    }
    keepalive.waiting++;
    if (!this.isEchoScheduled) this.scheduleEcho();
    return keepalive;
  }

  private scheduleEcho(): void {
    this.isEchoScheduled = this.bySubject.size > 0;
    if (!this.isEchoScheduled) return;
    this.clock.after(keepaliveIntervalMs, () => {
      this.bus.publish('client', `${this.echoInbox}.${++this.lastEchoNumber}`, emptyBytes);
      this.scheduleEcho();
    });
  }

  private sendKeepalives(): void {
    for (const { subject, waiting, pushed } of this.bySubject.values()) {
      const report = { node: this.nodeId, waiting, ...(pushed > 0 && { pushed }) };
      this.bus.publish('client', subject, Buffer.from(JSON.stringify(report)));
    }
  }

  stop(): void {
    this.subscription.unsubscribe();
  }
}
