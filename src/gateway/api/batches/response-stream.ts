/**
 * Sends the results of a streamed batch as they become known, in one or more responses.
 *
 * Invariants:
 * 1. Every item gets exactly one result. Only the last response lacks `more`.
 * 2. A known result waits at most `lingerMs` for others.
 * 3. Less than two messages of results are held at a time, if no result exceeds `maxResultBytes`.
 */
import type { Timer } from '../../../base/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { streamedHeader } from '../../../protocol/wire/index.js';
import type { RequestContext, SendEarly } from '../endpoint.js';
import { badRequest } from '../requests/fields.js';
import { type EncodedResponse, headersOf, type WireForm } from '../responses/response.js';

const lingerMs = 10;
/** A larger result is replaced by TOO_LARGE. A response is sent once it holds twice as much. */
export const maxStreamedResultBytes = 16 * 1024;

/** For a request that has the header. Throws BAD_REQUEST. */
export function checkStreamedHeader(headers: BusHeaders, form: WireForm): void {
  if (headers[streamedHeader] !== 'true') throw badRequest(`header ${streamedHeader} must be true, or absent`);
  if (form !== 'protobuf') throw badRequest(`header ${streamedHeader} requires a protobuf body`);
}

export type StreamFormat<Result> = {
  readonly encode: (results: Result[], positions: number[], more: boolean) => Buffer;
  /** The request's weight in admission control while this many items lack their result. */
  readonly weightOf: (pendingCount: number) => number;
};

export class ResponseStream<Result> {
  readonly maxResultBytes: number;
  /** The results that have not been sent, and an upper bound of their size. */
  private results: Result[] = [];
  private positions: number[] = [];
  private bytes = 0;
  private pendingCount = 0;
  private timer: Timer | undefined;
  private resolveLastResponse: (lastResponse: EncodedResponse) => void = () => {};

  constructor(
    private readonly context: RequestContext,
    private readonly sendEarly: SendEarly,
    private readonly format: StreamFormat<Result>,
  ) {
    this.maxResultBytes = Math.min(maxStreamedResultBytes, context.maxPayloadBytes / 4);
  }

  /** Resolves with the last response. `start` must cause one `add` for each item, or call `reject` after a bug. */
  run(itemCount: number, start: (reject: (error: unknown) => void) => void): Promise<EncodedResponse> {
    if (itemCount === 0) {
      // With an empty batch, a client tests whether NATS passes on a second response. Between accounts it may not.
      this.sendPartialResults();
      return Promise.resolve(this.takeResponse());
    }
    this.pendingCount = itemCount;
    return new Promise((resolve, reject) => {
      this.resolveLastResponse = resolve;
      start(reject);
    });
  }

  add(position: number, result: Result, bytes: number): void {
    this.results.push(result);
    this.positions.push(position);
    this.bytes += bytes;
    if (--this.pendingCount === 0) this.resolveLastResponse(this.takeResponse());
    else if (this.bytes >= 2 * this.maxResultBytes) this.sendPartialResults();
    else this.timer ??= this.context.clock.after(lingerMs, () => this.sendPartialResults());
  }

  private sendPartialResults(): void {
    this.sendEarly(this.takeResponse(true), this.format.weightOf(this.pendingCount));
  }

  private takeResponse(more = false): EncodedResponse {
    const { results, positions } = this;
    this.timer?.cancel();
    this.timer = undefined;
    this.results = [];
    this.positions = [];
    this.bytes = 0;
    return { payload: this.format.encode(results, positions, more), headers: headersOf('protobuf') };
  }
}
