/**
 * The state of a long poll. There may be thousands, so a waiting request retains only this object and the selection of
 * keys that it watches, and no promise or closure.
 */

import type { TraceParent } from '../../protocol/wire/index.js';
import type { Admission, Ticket } from './admission.js';
import type { Cancellations } from './cancellations.js';
import type { Endpoint, WaitingRequest } from './endpoint.js';
import type { HeldKeepalive } from './keepalives.js';
import type { Answer, Form } from './response.js';
import type { EndpointCounter } from './statistics.js';

export type Served = { readonly endpoint: Endpoint; readonly counter: EndpointCounter; readonly subjectRoot: string };

/** The data needed to respond to any request. */
export type Received = {
  readonly served: Served;
  readonly subject: string;
  readonly replyTo: string | undefined;
  readonly form: Form;
  readonly beganMs: number;
  /** Set for a request that is part of a distributed trace. */
  readonly traced?: { readonly parent: TraceParent; readonly bucket: string };
};

export class LongRequest implements WaitingRequest {
  private beat: HeldKeepalive | undefined;
  isCancelled = false;
  onCancel: (() => void) | undefined;

  constructor(
    private readonly received: Received,
    private ticket: Ticket,
    /** Undefined once the request has been answered. */
    private longPolls: Admission | undefined,
    private readonly onSettled: (received: Received, ticket: Ticket, answer: Promise<Answer>) => Promise<void>,
    private readonly cancellations: Cancellations,
    private readonly cancelKey: string | undefined,
  ) {}

  cancel(): void {
    this.isCancelled = true;
    this.onCancel?.();
  }

  /** Attaches a keepalive, which is released when the request is answered. */
  hold(beat: HeldKeepalive): void {
    this.beat = beat;
  }

  /** A waiting request must not keep the slot of a new watch. */
  onWaiting(): void {
    this.ticket = this.longPolls?.takeOver(this.ticket) ?? this.ticket;
  }

  answer(message: Answer): Promise<void> {
    return this.settle(Promise.resolve(message));
  }

  fail(reason: unknown): void {
    void this.settle(Promise.reject(reason));
  }

  private settle(answer: Promise<Answer>): Promise<void> {
    this.beat?.release();
    if (this.cancelKey !== undefined) this.cancellations.remove(this.cancelKey, this);
    this.longPolls = undefined;
    return this.onSettled(this.received, this.ticket, answer);
  }
}
