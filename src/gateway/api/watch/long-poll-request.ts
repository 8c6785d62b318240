/**
 * The state of a long poll. There may be thousands, so a waiting request retains only this object and the selection of
 * keys that it watches, and no promise or closure.
 */

import type { NodeId } from '../../../base/index.js';
import type { TraceParent } from '../../../protocol/wire/index.js';
import type { AdmissionTicket } from '../admission/admission.js';
import type { Cancellations } from '../cancellations.js';
import type { ApiEndpoint, LongPollHandle } from '../endpoint.js';
import type { EncodedResponse, WireForm } from '../responses/response.js';
import type { EndpointCounter } from '../statistics.js';
import type { KeepaliveSubject } from './keepalives.js';
import { type StreamOffer, WatchStream, type WatchStreamDeps } from './watch-stream.js';

export type EndpointBinding = {
  readonly endpoint: ApiEndpoint;
  readonly counter: EndpointCounter;
  readonly subjectRoot: string;
};

/** The data needed to respond to any request. */
export type ReceivedApiRequest = {
  readonly binding: EndpointBinding;
  readonly subject: string;
  readonly replyTo: string | undefined;
  readonly form: WireForm;
  readonly startedMs: number;
  /** Set for a request that is part of a distributed trace. */
  readonly trace: { readonly parent: TraceParent; readonly bucket: string } | undefined;
};

/** What all long polls of a node share. */
export type LongPollDeps = WatchStreamDeps & {
  readonly onSettled: (
    request: ReceivedApiRequest,
    ticket: AdmissionTicket,
    responsePromise: Promise<EncodedResponse>,
  ) => Promise<void>;
  readonly cancellations: Cancellations;
};

export class LongPollRequestState implements LongPollHandle {
  private keepalive: KeepaliveSubject | undefined;
  private stream: WatchStream | undefined;
  private isSettled = false;
  isCancelled = false;
  onCancel: (() => void) | undefined;

  constructor(
    private readonly deps: LongPollDeps,
    private readonly request: ReceivedApiRequest,
    private ticket: AdmissionTicket,
    private readonly cancelKey: string | undefined,
  ) {}

  cancel(): void {
    this.isCancelled = true;
    this.onCancel?.();
  }

  attachKeepalive(keepalive: KeepaliveSubject): void {
    this.keepalive = keepalive;
  }

  openStream(offer: StreamOffer): void {
    const { replyTo } = this.request;
    if (replyTo !== undefined) this.stream = new WatchStream(this.deps, replyTo, offer);
  }

  /** A waiting request must not keep the slot of a new watch. */
  moveToLongPollWindow(): void {
    if (!this.isSettled) this.ticket = this.deps.longPolls.transfer(this.ticket) ?? this.ticket;
  }

  push(response: EncodedResponse): boolean {
    if (this.stream?.push(response) !== true) return false;
    if (this.keepalive !== undefined) this.keepalive.pushed++;
    this.moveToLongPollWindow();
    return true;
  }

  respond(response: EncodedResponse, leader?: NodeId): Promise<void> {
    const { stream, keepalive } = this;
    if (stream === undefined) return this.releaseAndRespond(Promise.resolve(response));
    return this.releaseAndRespond(Promise.resolve(stream.lastResponse(response, leader))).then(() =>
      stream.sendProbes(keepalive?.subject),
    );
  }

  fail(reason: unknown): void {
    void this.releaseAndRespond(Promise.reject(reason));
  }

  private releaseAndRespond(responsePromise: Promise<EncodedResponse>): Promise<void> {
    const { cancellations, onSettled } = this.deps;
    this.keepalive?.release(this.stream?.pushedPages ?? 0);
    if (this.cancelKey !== undefined) cancellations.remove(this.cancelKey, this);
    this.isSettled = true;
    return onSettled(this.request, this.ticket, responsePromise);
  }
}
