/**
 * The state of a long poll. There may be thousands, so a waiting request retains only this object and the selection of
 * keys that it watches, and no promise or closure.
 */

import type { NodeId } from '../../base/index.js';
import type { TraceParent } from '../../protocol/wire/index.js';
import type { Ticket } from './admission.js';
import type { Cancellations } from './cancellations.js';
import type { Endpoint, WaitingRequest } from './endpoint.js';
import type { HeldKeepalive } from './keepalives.js';
import type { Answer, Form } from './response.js';
import type { EndpointCounter } from './statistics.js';
import { type StreamOffer, WatchStream, type WatchStreamParts } from './watch-stream.js';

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

/** What all long polls of a node share. */
export type LongRequestParts = WatchStreamParts & {
  readonly onSettled: (received: Received, ticket: Ticket, answer: Promise<Answer>) => Promise<void>;
  readonly cancellations: Cancellations;
};

export class LongRequest implements WaitingRequest {
  private beat: HeldKeepalive | undefined;
  private stream: WatchStream | undefined;
  private isSettled = false;
  isCancelled = false;
  onCancel: (() => void) | undefined;

  constructor(
    private readonly parts: LongRequestParts,
    private readonly received: Received,
    private ticket: Ticket,
    private readonly cancelKey: string | undefined,
  ) {}

  cancel(): void {
    this.isCancelled = true;
    this.onCancel?.();
  }

  hold(beat: HeldKeepalive): void {
    this.beat = beat;
  }

  openStream(offer: StreamOffer): void {
    const { replyTo } = this.received;
    if (replyTo !== undefined) this.stream = new WatchStream(this.parts, replyTo, offer);
  }

  /** A waiting request must not keep the slot of a new watch. */
  onWaiting(): void {
    if (!this.isSettled) this.ticket = this.parts.longPolls.takeOver(this.ticket) ?? this.ticket;
  }

  push(message: Answer): boolean {
    if (this.stream?.push(message) !== true) return false;
    if (this.beat !== undefined) this.beat.pushed++;
    this.onWaiting();
    return true;
  }

  answer(message: Answer, leader?: NodeId): Promise<void> {
    const { stream, beat } = this;
    if (stream === undefined) return this.settle(Promise.resolve(message));
    return this.settle(Promise.resolve(stream.last(message, leader))).then(() => stream.afterLast(beat?.subject));
  }

  fail(reason: unknown): void {
    void this.settle(Promise.reject(reason));
  }

  private settle(answer: Promise<Answer>): Promise<void> {
    const { cancellations, onSettled } = this.parts;
    this.beat?.release(this.stream?.pushed ?? 0);
    if (this.cancelKey !== undefined) cancellations.remove(this.cancelKey, this);
    this.isSettled = true;
    return onSettled(this.received, this.ticket, answer);
  }
}
