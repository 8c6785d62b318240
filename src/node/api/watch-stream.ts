/** The responses to a watch request that has asked for a stream (`response-streams.ts`). */
import { emptyBytes, type NodeId } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import { leaderHeader, StreamSender, streamCreditIn, streamHeader, streamProbe } from '../../protocol/wire/index.js';
import type { Admission } from './admission.js';
import { badRequest, quoted } from './fields.js';
import type { Responder } from './responder.js';
import type { Answer } from './response.js';
import { surroundingBytes } from './response-budget.js';

/** A credit in bytes, or a probe. */
export type StreamOffer = number | typeof streamProbe;

/** A new stream gets at most its share of this, which bounds what can queue up in the node's connection. */
const sharedCreditBytes = 32 * 1024 * 1024;
/**
 * A node that holds more watch requests than this refers no watcher to the leader, even if it is the leader. So a few
 * watchers get their events one hop sooner, and many stay spread over all nodes.
 */
export const maxReferringWatches = 64;

const probeOptions = { headers: { [streamHeader]: streamProbe } };

/** Throws BAD_REQUEST. */
export function streamOfferIn(headers: BusMessage['headers']): StreamOffer | undefined {
  const text = headers?.[streamHeader];
  if (text === undefined || text === streamProbe) return text;
  const creditBytes = streamCreditIn(headers);
  if (creditBytes !== undefined) return creditBytes;
  throw badRequest(`header ${streamHeader} must be a number of bytes, not ${quoted(text)}`);
}

export type WatchStreamParts = {
  readonly bus: Pick<Bus, 'newInbox'>;
  readonly nodeId: NodeId;
  readonly responder: Pick<Responder, 'sendsAtOnce' | 'sendSmall'>;
  readonly longPolls: Pick<Admission, 'load' | 'takeOver'>;
};

export class WatchStream {
  private readonly sender: StreamSender;

  constructor(
    private readonly parts: WatchStreamParts,
    private readonly replyTo: string,
    private readonly offer: StreamOffer,
  ) {
    const shareBytes = sharedCreditBytes / Math.max(1, parts.longPolls.load);
    this.sender = new StreamSender(
      offer === streamProbe ? 0 : Math.min(offer, shareBytes),
      parts.nodeId,
      parts.bus.newInbox(),
    );
  }

  get pushed(): number {
    return this.sender.sent;
  }

  /** Returns false for a page that exceeds the credit, or is so large that it has to queue. */
  push({ payload, headers }: Answer): boolean {
    const { responder } = this.parts;
    const mark = responder.sendsAtOnce(payload.length + surroundingBytes) && this.sender.next(payload.length);
    if (!mark) return false;
    responder.sendSmall(this.replyTo, payload, { headers: { ...headers, [streamHeader]: mark } });
    return true;
  }

  last({ payload, headers }: Answer, leader: NodeId | undefined): Answer {
    const refers = leader !== undefined && this.parts.longPolls.load <= maxReferringWatches;
    return {
      payload,
      headers: { ...headers, [streamHeader]: this.sender.last(), ...(refers && { [leaderHeader]: leader }) },
    };
  }

  /** Call it once the last response has been sent: where NATS passes only one, that must be the first. */
  afterLast(beat: string | undefined): void {
    if (this.offer !== streamProbe) return;
    for (const subject of beat === undefined ? [this.replyTo] : [this.replyTo, beat])
      this.parts.responder.sendSmall(subject, emptyBytes, probeOptions);
  }
}
