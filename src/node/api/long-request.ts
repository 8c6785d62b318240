/**
 * A request that waits for something to happen. This is all that is kept of it meanwhile, beside what it waits for: there may be thousands, so
 * no promise and no function waits with it.
 */

import type { TraceParent } from '../../protocol/wire/index.js';
import type { Asker } from '../watch/index.js';
import type { Ticket } from './admission.js';
import type { Answer, Form } from './answer.js';
import type { Endpoint } from './endpoint.js';
import type { HeldKeepalive } from './keepalives.js';
import type { EndpointCounter } from './statistics.js';

export type Served = { readonly endpoint: Endpoint; readonly counter: EndpointCounter; readonly subjectRoot: string };

/** What is needed to answer any request. */
export type Received = {
  readonly served: Served;
  readonly replyTo: string | undefined;
  readonly form: Form;
  readonly beganMs: number;
  /** Of requests that are part of a trace. */
  readonly traced?: { readonly parent: TraceParent; readonly bucket: string };
};

export class LongRequest implements Asker<Answer> {
  private beat: HeldKeepalive | undefined;

  constructor(
    private readonly received: Received,
    private readonly ticket: Ticket,
    private readonly onSettled: (received: Received, ticket: Ticket, answer: Promise<Answer>) => Promise<void>,
  ) {}

  /** Nodes say that they have it, until it is answered. */
  hold(beat: HeldKeepalive): void {
    this.beat = beat;
  }

  answer(message: Answer): Promise<void> {
    return this.settle(Promise.resolve(message));
  }

  fail(reason: unknown): void {
    void this.settle(Promise.reject(reason));
  }

  private settle(answer: Promise<Answer>): Promise<void> {
    this.beat?.release();
    return this.onSettled(this.received, this.ticket, answer);
  }
}
