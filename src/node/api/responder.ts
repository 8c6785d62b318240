/**
 * Admission control and response sending, shared by the NATS API and the JetStream API of a node. A flood of requests
 * on either one is held to the same limits.
 */
import { afterEffect, type Clock, type Logger, RingraftError } from '../../base/index.js';
import {
  type Bus,
  holding,
  LargeResponses,
  type MessageStatus,
  minLargeBytes,
  type PublishOptions,
} from '../../protocol/transport/index.js';
import { announcementRoot, responseNeedsWords } from '../../protocol/wire/index.js';
import { Admission, type AdmissionLimits, defaultMaxQueuedBytes, QueueBudget, usualLimits } from './admission.js';
import { LostWrites } from './lost-writes.js';
import { RefusalCounts } from './refusal-counts.js';
import { type Answer, headerBytes } from './response.js';

export type ResponderOptions = {
  /** The first token or tokens of the API's subjects. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly limits: AdmissionLimits | undefined;
  readonly maxQueuedBytes?: number | undefined;
  readonly logger?: Logger | undefined;
  readonly isShardDown?: () => boolean;
};

/** The first window for requests that take several round trips each. */
const minCostlyRequests = 128;
/** A leader reads only a few versions at a time, and drops a read that waits for half a second. */
const maxSequenceGets = 32;

const tooMuchWaits = new RingraftError('BUSY', 'this node has too many responses waiting to be sent; retry later');

export class Responder {
  /** For single-key requests and batches. */
  readonly admission: Admission;
  /** A late renewal ends its lease, so renewals wait behind no other request. */
  readonly renewals: Admission;
  readonly transactions: Admission;
  /** For the JetStream requests that describe or manage streams and consumers. */
  readonly streamCalls: Admission;
  readonly sequenceGets: Admission;
  /** These requests are resent after a short silence, and must stay available while Raft shards are down. */
  readonly leaderless: Admission;
  readonly queued: QueueBudget;
  readonly lostWrites: LostWrites;
  readonly refusals = new RefusalCounts();
  private readonly largeAnswers: LargeResponses;
  private readonly ownSubjects: readonly string[];

  constructor(
    private readonly bus: Bus,
    {
      prefix,
      clock,
      logger,
      isShardDown,
      limits = usualLimits,
      maxQueuedBytes = defaultMaxQueuedBytes,
    }: ResponderOptions,
  ) {
    const smallBodies = { ...limits, maxBytes: limits.maxBytes / 16 };
    const costly = { ...limits, minRequests: minCostlyRequests, maxBytes: limits.maxBytes / 2 };
    this.queued = new QueueBudget(maxQueuedBytes);
    this.admission = new Admission(clock, 'requests', limits, this.queued, isShardDown);
    this.renewals = new Admission(clock, 'renewals', smallBodies, this.queued, isShardDown);
    this.transactions = new Admission(clock, 'transactions', costly, this.queued, isShardDown);
    this.leaderless = new Admission(clock, 'leaderless requests', costly, this.queued);
    this.streamCalls = new Admission(
      clock,
      'stream requests',
      { ...smallBodies, minRequests: minCostlyRequests },
      this.queued,
    );
    this.sequenceGets = new Admission(
      clock,
      'gets by sequence',
      { ...smallBodies, maxRequests: maxSequenceGets },
      this.queued,
    );
    this.lostWrites = new LostWrites(clock, logger);
    this.largeAnswers = new LargeResponses(bus, clock, undefined, holding(limits.maxBytes));
    this.ownSubjects = [`${prefix}.`, `${announcementRoot(prefix)}.`, '_kv.', '$'];
  }

  get counters(): Readonly<Record<string, number>> {
    const all = [
      this.admission,
      this.renewals,
      this.transactions,
      this.leaderless,
      this.streamCalls,
      this.sequenceGets,
    ];
    return {
      apiInflightRequests: all.reduce((sum, { load }) => sum + load, 0),
      apiQueuedRequests: this.queued.requests,
      apiQueuedBytes: this.queued.bytes,
      apiQueueTimeouts: this.queued.timeouts,
      apiLostWrites: this.lostWrites.total,
    };
  }

  /**
   * Rejects the cluster's own subjects as reply subjects. A client that may not publish there must not make a node do
   * so.
   */
  mayAnswer(replyTo: string): boolean {
    for (const own of this.ownSubjects) if (replyTo.startsWith(own)) return false;
    return true;
  }

  /** Whether a response of this size, headers included, may be passed to `sendSmall`. */
  sendsAtOnce(bytes: number): boolean {
    return bytes < minLargeBytes && bytes <= this.bus.maxPayloadBytes;
  }

  sendSmall(replyTo: string, payload: Buffer, options: PublishOptions): void {
    this.largeAnswers.noteSmallAnswer();
    this.bus.publish('client', replyTo, payload, options);
  }

  /**
   * Sends a small response at once. A large one is queued, and the returned promise resolves when it has been sent. A
   * queued response to a read may be refused with BUSY, since the client can retry; the result of a write is always
   * sent. Throws TOO_LARGE, with `hint`, if the response exceeds the message size.
   */
  send(
    replyTo: string,
    { payload, headers, status }: Answer & { readonly status?: MessageStatus },
    isRead: boolean,
    hint: string,
  ): Promise<undefined> | undefined {
    const { maxPayloadBytes } = this.bus;
    const bytes = payload.length + headerBytes(headers);
    if (bytes > maxPayloadBytes) {
      const error = new RingraftError(
        'TOO_LARGE',
        `the response does not fit into a message of ${maxPayloadBytes} bytes: it ${responseNeedsWords(bytes)}; ${hint}`,
      );
      throw isRead ? error : afterEffect(error, 'the request was executed');
    }
    const options = status === undefined ? { headers } : { headers, status };
    if (payload.length >= minLargeBytes) return this.sendInTurn(replyTo, payload, options, isRead);
    this.sendSmall(replyTo, payload, options);
    return undefined;
  }

  private sendInTurn(replyTo: string, payload: Buffer, options: PublishOptions, isRead: boolean): Promise<undefined> {
    const bytes = payload.length;
    return new Promise((resolve, reject) => {
      this.largeAnswers.add(replyTo, {
        bytes,
        heldBytes: bytes,
        send: () => {
          this.bus.publish('client', replyTo, payload, options);
          resolve(undefined);
        },
        ...(isRead ? { refuse: () => reject(tooMuchWaits) } : {}),
      });
    });
  }
}
