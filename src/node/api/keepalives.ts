/**
 * Tells those who wait for long that this node still has their requests: when it dies, nobody else could. One message goes to each subject
 * for all requests that name it, with how many they are.
 *
 * Invariant: nobody is told so by a node that hears nothing. Before each time it sends itself a message through NATS, and speaks once that is
 * there: a connection may go on taking what the node says, and bring nothing.
 */
import { type Clock, emptyBytes, type NodeId } from '../../base/index.js';
import type { Bus, BusSubscription } from '../../protocol/transport/index.js';
import { badRequest, quoted } from './fields.js';

const everyMs = 500;

/** One subject, for all requests that name it. */
export class HeldKeepalive {
  waiting = 0;

  constructor(
    readonly subject: string,
    private readonly all: Map<string, HeldKeepalive>,
  ) {}

  release(): void {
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
    /** Nobody makes a node speak where he may not speak himself. */
    private readonly mayAnswer: (subject: string) => boolean,
  ) {
    this.echoes = bus.newInbox();
    // What was held up on its way says nothing of now.
    this.subscription = bus.subscribe('client', `${this.echoes}.*`, ({ subject }) => {
      if (subject === `${this.echoes}.${this.lastEcho}`) this.beat();
    });
  }

  /** Until what it gives is released. Throws BAD_REQUEST for a subject of the cluster's own. */
  hold(subject: string): HeldKeepalive {
    if (!this.mayAnswer(subject)) throw badRequest(`no beat goes to ${quoted(subject)}`);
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
    for (const { subject, waiting } of this.held.values()) {
      this.bus.publish('client', subject, Buffer.from(JSON.stringify({ node: this.nodeId, waiting })));
    }
  }

  stop(): void {
    this.subscription.unsubscribe();
  }
}
