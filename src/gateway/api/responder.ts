/**
 * Admission control and response sending, shared by the NATS API and the JetStream API of a node. A flood of requests
 * on either one is held to the same limits.
 */
import { type Clock, type Logger, RingraftError, withUnknownOutcome } from '../../base/index.js';
import {
  type Bus,
  LargeResponsePacer,
  limitsWithBuffer,
  type MessageStatus,
  minLargeResponseBytes,
  type PublishOptions,
} from '../../protocol/transport/index.js';
import {
  announcementRoot,
  type CallReport,
  isRequestFailure,
  responseTooLargeAdvice,
} from '../../protocol/wire/index.js';
import {
  AdmissionController,
  type AdmissionLimits,
  defaultLimits,
  defaultMaxQueuedBytes,
  minSaturatedKeyRequests,
  QueueBudget,
} from './admission/admission.js';
import { LostWriteLog } from './lost-writes.js';
import { type EncodedResponse, headerBytes } from './responses/response.js';

export type ResponderOptions = {
  /** The first token or tokens of the API's subjects. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly limits: AdmissionLimits | undefined;
  readonly maxQueuedBytes?: number | undefined;
  readonly assumedTimeoutMs?: number | undefined;
  readonly logger?: Logger | undefined;
  readonly isShardDown?: () => boolean;
};

/** The first window for requests that take several round trips each. */
const costlyRequestMinWindow = 128;
/** A leader reads only a few versions at a time, and drops a read that waits for half a second. */
const maxSequenceGets = 32;

/** Overload is reported for this long after its last refusal, so that the pauses of a slight one do not hide it. */
const overloadReportMs = 10_000;

const responseBacklogError = new RingraftError(
  'BUSY',
  'this node has too many responses waiting to be sent; retry later',
);

/**
 * Counts the failed requests, and among them those that have exceeded a limit (docs/limits.md). It also counts the requests
 * that are no operations on keys. Those operations are counted by the replicas that serve them.
 */
class RequestCounts {
  readonly counters = {
    rangeReads: 0,
    apiOtherRequests: 0,
    apiFailures: 0,
    apiBusy: 0,
    apiTooLarge: 0,
    apiBadRequests: 0,
    apiBucketFull: 0,
  };

  addReport({ rangeReads, failures }: CallReport): void {
    this.counters.rangeReads += rangeReads;
    this.counters.apiFailures += failures;
  }

  recordError(error: RingraftError): void {
    if (!isRequestFailure(error)) return;
    const { code } = error;
    this.counters.apiFailures++;
    if (code === 'BUSY') this.counters.apiBusy++;
    else if (code === 'TOO_LARGE') this.counters.apiTooLarge++;
    else if (code === 'BAD_REQUEST') this.counters.apiBadRequests++;
    else if (code === 'BUCKET_FULL') this.counters.apiBucketFull++;
  }
}

export class Responder {
  /** For single-key requests and batches. */
  readonly keyRequestAdmission: AdmissionController;
  /** A late renewal ends its lease, so renewals wait behind no other request. */
  readonly renewalAdmission: AdmissionController;
  readonly transactionAdmission: AdmissionController;
  /** For the JetStream requests that describe or manage streams and consumers. */
  readonly streamCallAdmission: AdmissionController;
  readonly sequenceGetAdmission: AdmissionController;
  /** These requests are resent after a short silence, and must stay available while Raft shards are down. */
  readonly leaderlessAdmission: AdmissionController;
  readonly queueBudget: QueueBudget;
  readonly lostWrites: LostWriteLog;
  readonly requestCounts = new RequestCounts();
  private readonly clock: Clock;
  private readonly largeResponses: LargeResponsePacer;
  private readonly reservedPrefixes: readonly string[];

  constructor(
    private readonly bus: Bus,
    {
      prefix,
      clock,
      logger,
      isShardDown,
      limits = defaultLimits,
      maxQueuedBytes = defaultMaxQueuedBytes,
      assumedTimeoutMs,
    }: ResponderOptions,
  ) {
    const smallBodyLimits = { ...limits, maxBytes: limits.maxBytes / 16 };
    const costlyLimits = { ...limits, minRequests: costlyRequestMinWindow, maxBytes: limits.maxBytes / 2 };
    this.clock = clock;
    this.queueBudget = new QueueBudget(maxQueuedBytes, assumedTimeoutMs);
    this.keyRequestAdmission = new AdmissionController(
      clock,
      'requests',
      { ...limits, minSaturatedRequests: minSaturatedKeyRequests },
      this.queueBudget,
      isShardDown,
    );
    this.renewalAdmission = new AdmissionController(clock, 'renewals', smallBodyLimits, this.queueBudget, isShardDown);
    this.transactionAdmission = new AdmissionController(
      clock,
      'transactions',
      costlyLimits,
      this.queueBudget,
      isShardDown,
    );
    this.leaderlessAdmission = new AdmissionController(
      clock,
      'leaderless requests',
      { ...costlyLimits, minSaturatedRequests: minSaturatedKeyRequests / 2 },
      this.queueBudget,
    );
    this.streamCallAdmission = new AdmissionController(
      clock,
      'stream requests',
      { ...smallBodyLimits, minRequests: costlyRequestMinWindow },
      this.queueBudget,
    );
    this.sequenceGetAdmission = new AdmissionController(
      clock,
      'gets by sequence',
      { ...smallBodyLimits, maxRequests: maxSequenceGets },
      this.queueBudget,
    );
    this.lostWrites = new LostWriteLog(clock, logger, prefix);
    this.largeResponses = new LargeResponsePacer(bus, clock, undefined, limitsWithBuffer(limits.maxBytes));
    this.reservedPrefixes = [`${prefix}.`, `${announcementRoot(prefix)}.`, '_kv.', '$'];
  }

  get counters(): Readonly<Record<string, number>> {
    const admissions = [
      this.keyRequestAdmission,
      this.renewalAdmission,
      this.transactionAdmission,
      this.leaderlessAdmission,
      this.streamCallAdmission,
      this.sequenceGetAdmission,
    ];
    return {
      apiInflightRequests: admissions.reduce((sum, { load }) => sum + load, 0),
      apiOverloaded: Number(this.clock.nowMs() - this.queueBudget.lastOverloadMs < overloadReportMs),
      apiQueuedRequests: this.queueBudget.requests,
      apiQueuedBytes: this.queueBudget.bytes,
      apiQueueTimeouts: this.queueBudget.timeouts,
      apiLostWrites: this.lostWrites.total,
    };
  }

  /**
   * Rejects the cluster's own subjects as reply subjects. A client that may not publish there must not make a node do
   * so.
   */
  isReplyAllowed(replyTo: string): boolean {
    for (const reservedPrefix of this.reservedPrefixes) if (replyTo.startsWith(reservedPrefix)) return false;
    return true;
  }

  /** Whether a response of this size, headers included, may be passed to `sendSmall`. */
  canSendImmediately(bytes: number): boolean {
    return bytes < minLargeResponseBytes && bytes <= this.bus.maxPayloadBytes;
  }

  sendSmall(replyTo: string, payload: Buffer, options: PublishOptions): void {
    this.largeResponses.recordSmallResponse();
    this.bus.publish('client', replyTo, payload, options);
  }

  /**
   * Sends a small response at once. A large one is queued, and the returned promise resolves when it has been sent. A
   * queued response to a read may be refused with BUSY, since the client can retry; the result of a write is always
   * sent. Throws TOO_LARGE, with `hint`, if the response exceeds the message size.
   */
  send(
    replyTo: string,
    { payload, headers, status }: EncodedResponse & { readonly status?: MessageStatus },
    isRead: boolean,
    hint: string,
  ): Promise<undefined> | undefined {
    const { maxPayloadBytes } = this.bus;
    const bytes = payload.length + headerBytes(headers);
    if (bytes > maxPayloadBytes) {
      const error = new RingraftError(
        'TOO_LARGE',
        `the response does not fit into a message of ${maxPayloadBytes} bytes: it ${responseTooLargeAdvice(bytes)}; ${hint}`,
      );
      throw isRead ? error : withUnknownOutcome(error, 'the request was executed');
    }
    const options = status === undefined ? { headers } : { headers, status };
    if (payload.length >= minLargeResponseBytes) return this.sendQueued(replyTo, payload, options, isRead);
    this.sendSmall(replyTo, payload, options);
    return undefined;
  }

  private sendQueued(replyTo: string, payload: Buffer, options: PublishOptions, isRead: boolean): Promise<undefined> {
    const bytes = payload.length;
    return new Promise((resolve, reject) => {
      this.largeResponses.add(replyTo, {
        bytes,
        bufferedBytes: bytes,
        send: () => {
          this.bus.publish('client', replyTo, payload, options);
          resolve(undefined);
        },
        ...(isRead ? { refuse: () => reject(responseBacklogError) } : {}),
      });
    });
  }
}
