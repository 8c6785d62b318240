/**
 * Finds the subscriber of a push consumer that the server does not announce. With `isolate_leafnode_interest`,
 * nats-server hides the subscriptions of other leaf nodes, yet forwards messages to them (`updateLeafNodesEx` in its
 * server/leafnode.go). A probe is a flow control request, which clients answer.
 *
 * Invariants:
 * 1. The leaf connection is used only after a probe on the client connection was answered. That proves the permission to
 *    publish, which some servers do not check on a leaf connection, and others enforce by closing it.
 * 2. Only a receiver of a probe can answer it, because its reply subject is random.
 */
import { randomUUID } from 'node:crypto';
import type { Timer } from '../../../base/index.js';
import { type ConsumerDeps, clientGraceMs, flowControlRequest } from './consumer.js';
import type { PushSettings } from './settings.js';

const firstPauseMs = 100;
const maxPauseMs = 5000;
/** A subscriber that answers no flow control request for this long counts as gone. */
const maxSilenceMs = 60_000;

/** The server's own services are under `$`. They would take a probe for a request, and some are closed to leaf nodes. */
export const mayProbe = ({ hasFlowControl, deliverSubject }: PushSettings): boolean =>
  hasFlowControl && !deliverSubject.startsWith('$');

type ProbeEvents = { readonly onFound: () => void; readonly onGone: () => void };

export class SubscriberProbe {
  private state: 'searching' | 'permitted' | 'found' | 'stopped' = 'searching';
  private token = randomUUID();
  /** When the oldest unanswered probe was sent. */
  private unansweredSinceMs: number | undefined;
  private timer: Timer | undefined;

  /** `replyPrefix` is the prefix of the answers, with its trailing dot. */
  constructor(
    private readonly deps: Pick<ConsumerDeps, 'bus' | 'leaf' | 'clock'>,
    private readonly subject: string,
    private readonly replyPrefix: string,
    private readonly events: ProbeEvents,
  ) {
    this.scheduleProbe(firstPauseMs);
  }

  /** Whether the leaf connection is usable, and the subscriber has answered a probe that was sent on it. */
  get isReachable(): boolean {
    return this.state === 'found' && this.deps.leaf.problem === undefined;
  }

  /** Whether a subscriber that was found may have left. */
  get isOverdue(): boolean {
    return this.silenceMs >= clientGraceMs;
  }

  private get silenceMs(): number {
    return this.state !== 'found' || this.unansweredSinceMs === undefined
      ? 0
      : this.deps.clock.nowMs() - this.unansweredSinceMs;
  }

  /** Takes the subject of every answer to flow control. */
  onReply(subject: string): void {
    this.unansweredSinceMs = undefined;
    if (subject !== this.replyPrefix + this.token) return;
    if (this.state === 'searching') {
      this.state = 'permitted';
      this.token = randomUUID();
      this.probe();
    } else if (this.state === 'permitted') {
      this.state = 'found';
      this.events.onFound();
    }
  }

  stop(): void {
    this.state = 'stopped';
    this.timer?.cancel();
  }

  private scheduleProbe(pauseMs: number): void {
    this.timer = this.deps.clock.after(pauseMs, () => {
      this.scheduleProbe(this.state === 'found' ? maxPauseMs : Math.min(2 * pauseMs, maxPauseMs));
      if (this.silenceMs >= maxSilenceMs) this.events.onGone();
      // An announcement that is already on its way makes the probe unnecessary.
      else void this.deps.leaf.flush().then(() => this.probe());
    });
  }

  private probe(): void {
    const { bus, leaf, clock } = this.deps;
    if (this.state === 'stopped') return;
    this.unansweredSinceMs ??= clock.nowMs();
    if (leaf.problem !== undefined) return;
    const { payload, options } = flowControlRequest(this.replyPrefix + this.token);
    if (this.state === 'searching') bus.publish('client', this.subject, payload, options);
    else leaf.publish(this.subject, payload, options);
  }
}
