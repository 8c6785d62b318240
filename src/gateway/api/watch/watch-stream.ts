/** The responses to a watch request that has asked for a stream (`response-streams.ts`). */
import { emptyBytes, type NodeId } from '../../../base/index.js';
import type { Bus, BusMessage } from '../../../protocol/transport/index.js';
import {
  leaderHeader,
  parseStreamCredit,
  StreamSender,
  streamHeader,
  streamProbe,
} from '../../../protocol/wire/index.js';
import type { AdmissionController } from '../admission/admission.js';
import { badRequest, quoted } from '../requests/fields.js';
import type { Responder } from '../responder.js';
import { type EncodedResponse, responseOverheadBytes } from '../responses/response.js';

/** A credit in bytes, or a probe. */
export type StreamOffer = number | typeof streamProbe;

/** A new stream gets at most its share of this, which bounds what can queue up in the node's connection. */
const sharedCreditBytes = 32 * 1024 * 1024;
/**
 * A node that holds more watch requests than this refers no watcher to the leader, even if it is the leader. So a few
 * watchers get their events one hop sooner, and many stay spread over all nodes.
 */
export const maxWatchesForLeaderHint = 64;

const probeOptions = { headers: { [streamHeader]: streamProbe } };

/** Throws BAD_REQUEST. */
export function parseStreamOffer(headers: BusMessage['headers']): StreamOffer | undefined {
  const text = headers?.[streamHeader];
  if (text === undefined || text === streamProbe) return text;
  const creditBytes = parseStreamCredit(headers);
  if (creditBytes !== undefined) return creditBytes;
  throw badRequest(`header ${streamHeader} must be a number of bytes, not ${quoted(text)}`);
}

export type WatchStreamDeps = {
  readonly bus: Pick<Bus, 'newInbox'>;
  readonly nodeId: NodeId;
  readonly responder: Pick<Responder, 'canSendImmediately' | 'sendSmall'>;
  readonly longPolls: Pick<AdmissionController, 'load' | 'transfer'>;
};

export class WatchStream {
  private readonly sender: StreamSender;

  constructor(
    private readonly deps: WatchStreamDeps,
    private readonly replyTo: string,
    private readonly offer: StreamOffer,
  ) {
    const shareBytes = sharedCreditBytes / Math.max(1, deps.longPolls.load);
    this.sender = new StreamSender(
      offer === streamProbe ? 0 : Math.min(offer, shareBytes),
      deps.nodeId,
      deps.bus.newInbox(),
    );
  }

  get pushedPages(): number {
    return this.sender.sentCount;
  }

  /** Returns false for a page that exceeds the credit, or is so large that it has to queue. */
  push({ payload, headers }: EncodedResponse): boolean {
    const { responder } = this.deps;
    const streamHeaderValue =
      responder.canSendImmediately(payload.length + responseOverheadBytes) && this.sender.nextHeader(payload.length);
    if (!streamHeaderValue) return false;
    responder.sendSmall(this.replyTo, payload, { headers: { ...headers, [streamHeader]: streamHeaderValue } });
    return true;
  }

  lastResponse({ payload, headers }: EncodedResponse, leader: NodeId | undefined): EncodedResponse {
    const shouldReferToLeader = leader !== undefined && this.deps.longPolls.load <= maxWatchesForLeaderHint;
    return {
      payload,
      headers: {
        ...headers,
        [streamHeader]: this.sender.lastHeader(),
        ...(shouldReferToLeader && { [leaderHeader]: leader }),
      },
    };
  }

  /** Call it once the last response has been sent: where NATS passes only one, that must be the first. */
  sendProbes(heartbeatSubject: string | undefined): void {
    if (this.offer !== streamProbe) return;
    for (const subject of heartbeatSubject === undefined ? [this.replyTo] : [this.replyTo, heartbeatSubject])
      this.deps.responder.sendSmall(subject, emptyBytes, probeOptions);
  }
}
