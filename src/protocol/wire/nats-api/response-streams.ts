/**
 * A long poll that is answered several times: a stream. The request grants a credit in bytes. The responder sends each
 * response as if the requester had asked again from the previous one, until the credit or the timeout is used up. The next
 * request grants new credit, so a slow requester is sent no more than one credit.
 *
 * A responder that does not know the header sends one response without it, which ends the stream.
 */

/** On a request: the credit in bytes, or `streamProbe`. On a response: a `StreamResponsePosition`, or `streamProbe`. */
export const streamHeader = 'Ringraft-Stream';
/**
 * Asks for one response, followed by an empty message with this header value to the reply subject and to `beat`. NATS may
 * pass only one response to a request, and the requester learns from these messages that it does not.
 */
export const streamProbe = 'probe';
/** On the last response of a watch's stream or probe: the node that leads all watched shards, and has their changes first. */
export const leaderHeader = 'Ringraft-Leader';

export const maxStreamCreditBytes = 256 * 1024;
/** Each response is charged this much beyond its payload, for its subject and headers and for the cost of a message. */
const messageOverheadBytes = 256;

export type StreamResponsePosition = {
  /** The response's position in its stream, from 1. A gap means that a response was lost. */
  readonly number: number;
  readonly hasMore: boolean;
  /** The responder. */
  readonly node: string;
  /** Differs between the streams of a request that was delivered twice. They divide the changes into different responses. */
  readonly id: string;
};

type Headers = Readonly<Record<string, string>> | undefined;

/** The credit that a request grants. Undefined if it does not ask for a stream. */
export function parseStreamCredit(headers: Headers): number | undefined {
  const text = headers?.[streamHeader];
  return text !== undefined && /^\d+$/.test(text) ? Math.min(Number(text), maxStreamCreditBytes) : undefined;
}

export function parseStreamPosition(headers: Headers): StreamResponsePosition | undefined {
  const [number, state, node = '', id] = headers?.[streamHeader]?.split(' ') ?? [];
  return id === undefined ? undefined : { number: Number(number), hasMore: state === 'more', node, id };
}

/** The responder's side of one stream. It returns the values of `streamHeader`. */
export class StreamSender {
  /** The number of responses so far that were not the last. */
  sentCount = 0;
  private readonly streamLabel: string;

  /** The last token of `inbox`, which is random, becomes the stream's id. */
  constructor(
    private creditBytes: number,
    node: string,
    inbox: string,
  ) {
    this.streamLabel = `${node} ${inbox.slice(inbox.lastIndexOf('.') + 1)}`;
  }

  /** For a response that is not the last. Undefined if the credit does not cover it, so that it must be the last. */
  nextHeader(payloadBytes: number): string | undefined {
    this.creditBytes -= payloadBytes + messageOverheadBytes;
    return this.creditBytes < 0 ? undefined : `${++this.sentCount} more ${this.streamLabel}`;
  }

  lastHeader(): string {
    return `${this.sentCount + 1} last ${this.streamLabel}`;
  }
}

/** The requester's side of one stream. */
export class StreamReceiver {
  /** The highest number of a response that was not the last. */
  highestNumber = 0;
  /** The first such response. */
  firstPosition: StreamResponsePosition | undefined;
  private hasGap = false;

  /** Whether the response, and every one before it, continues its predecessor. `position` is undefined if it has none. */
  accept(position: StreamResponsePosition | undefined): boolean {
    const isSameStream = this.firstPosition === undefined || this.firstPosition.id === position?.id;
    this.hasGap ||= !isSameStream || (position?.number ?? 1) !== this.highestNumber + 1;
    if (isSameStream && position?.hasMore === true) {
      this.firstPosition ??= position;
      this.highestNumber = Math.max(this.highestNumber, position.number);
    }
    return !this.hasGap;
  }
}
