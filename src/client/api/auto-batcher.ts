/**
 * Automatic batching. While many calls are in flight, those that start on one bucket in one event loop turn share a
 * streamed batch (src/node/api/streamed-batch.ts). A message costs NATS, TLS and the node several times more than an
 * operation in it.
 *
 * Invariants:
 * 1. Only the first attempt of a call is batched. Each call keeps its own deadline, retries and outcome.
 * 2. A bucket's calls are batched only after an empty batch has shown that NATS permits the subject, a node streams its
 *    results, and a second response reaches this client.
 * 3. A write is sent again alone only if it is idempotent, or its batch is known not to have been executed.
 */
import { type Clock, isRingraftError, type RingraftError } from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import { streamIn } from '../../protocol/transport/index.js';
import { encodePublicRequest, type PublicKeyAnswer, streamedHeader } from '../../protocol/wire/index.js';
import type { BatchableCall } from './api-call.js';
import { batchSubject } from './batch-call.js';
import { protobufHeaders } from './key-call.js';
import { type PendingRequest, RequestState } from './pending-request.js';
import { decodeAnswer, errorOf } from './responses.js';
import { nodeTimeMs } from './times.js';

/** With fewer calls in flight, each is sent at once in a message of its own. */
const manyInFlight = 8;
/** The empty batch is sent after this many calls on the bucket could have been batched. */
const callsBeforeProbe = 16;
/** An empty batch without both responses is repeated after this time, since a node of release 0.2 may have answered. */
const probeIntervalMs = 60_000;
/** After a value did not fit into a batch, the bucket's reads are sent alone for this long. */
const largeValuesMs = 10_000;
const maxCalls = 128;
const maxBytes = 32 * 1024;
/** Callers may pass any number of bucket names. */
const maxBuckets = 1000;
const headers = { ...protobufHeaders, [streamedHeader]: 'true' };

type BucketState = {
  readonly name: string;
  readonly subject: string;
  isProven: boolean;
  calls: number;
  probeDueMs: number;
  readsAloneUntilMs: number;
  gathering: Batch | undefined;
};

export type Batch = {
  readonly bucket: BucketState;
  /** The calls by position. A call is removed when its result arrives. */
  readonly calls: (PendingRequest | undefined)[];
  /** The encoded operations. Concatenated protobuf messages decode as one. */
  readonly pieces: Buffer[];
  bytes: number;
  /** Its position among all messages sent, which is also the last token of its reply subject. */
  order: number;
  /** Whether a response has announced a further one. */
  isStreamed: boolean;
  isDenied: boolean;
};

/** The batcher's interface to `Exchange`. */
export type AutoBatcherParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly prefix: string;
  /** Responses go to `<replyRoot><order of the batch>`. */
  readonly replyRoot: string;
  readonly nextOrder: () => number;
  readonly sendAlone: (pending: PendingRequest) => void;
  readonly onSent: (pending: PendingRequest, nowMs: number) => void;
  readonly onResult: (pending: PendingRequest, result: PublicKeyAnswer) => void;
  readonly onRefusal: (pending: PendingRequest, error: RingraftError) => void;
};

const emptyBatch = (bucket: BucketState): Batch => ({
  ...{ bucket, calls: [], pieces: [] },
  ...{ bytes: 0, order: 0, isStreamed: false, isDenied: false },
});

/** Whether the batch is still the call's latest attempt. */
const isAwaited = (pending: PendingRequest | undefined): pending is PendingRequest =>
  pending?.state === RequestState.Sent && pending.isBatched;

export class AutoBatcher {
  private readonly buckets = new Map<string, BucketState>();
  /** The batches to send at the end of this turn. */
  private due: Batch[] = [];
  /** The batches that lack their last response, by order. */
  private readonly sent = new Map<number, Batch>();

  constructor(private readonly parts: AutoBatcherParts) {}

  /** Takes the first attempt of a call, or returns false if it must be sent alone. */
  takes(pending: PendingRequest, inFlight: number, nowMs: number): boolean {
    const call = inFlight < manyInFlight ? undefined : pending.apiCall.batchable;
    if (call === undefined) return false;
    const bucket = this.stateOf(call.bucket);
    if (!bucket.isProven) {
      if (++bucket.calls >= callsBeforeProbe && nowMs >= bucket.probeDueMs) this.probe(bucket, nowMs);
      return false;
    }
    if (!pending.apiCall.isWrite && nowMs < bucket.readsAloneUntilMs) return false;
    this.gather(bucket, pending, call, nowMs);
    return true;
  }

  private stateOf(name: string): BucketState {
    let bucket = this.buckets.get(name);
    if (bucket !== undefined) return bucket;
    if (this.buckets.size >= maxBuckets) this.buckets.clear();
    const subject = batchSubject({ prefix: this.parts.prefix, bucket: name });
    bucket = {
      ...{ name, subject, isProven: false, calls: 0, gathering: undefined },
      ...{ probeDueMs: Number.NEGATIVE_INFINITY, readsAloneUntilMs: Number.NEGATIVE_INFINITY },
    };
    this.buckets.set(name, bucket);
    return bucket;
  }

  private probe(bucket: BucketState, nowMs: number): void {
    bucket.probeDueMs = nowMs + probeIntervalMs;
    this.publish(emptyBatch(bucket));
  }

  private gather(bucket: BucketState, pending: PendingRequest, call: BatchableCall<unknown>, nowMs: number): void {
    const { bus, clock } = this.parts;
    // Encoded at once, as a call that is sent alone is.
    const piece = encodePublicRequest('KvBatchRequest', {
      ops: [call.operation(nodeTimeMs(pending.deadlineMs - nowMs))],
    });
    let batch = bucket.gathering;
    const capacityBytes = Math.min(maxBytes, bus.maxPayloadBytes / 2);
    if (batch === undefined || batch.calls.length === maxCalls || batch.bytes + piece.length > capacityBytes) {
      batch = emptyBatch(bucket);
      bucket.gathering = batch;
      if (this.due.push(batch) === 1) clock.defer(this.flush);
    }
    batch.calls.push(pending);
    batch.pieces.push(piece);
    batch.bytes += piece.length;
    pending.state = RequestState.Gathered;
    pending.isBatched = true;
  }

  private readonly flush = (): void => {
    const { bus, clock, onSent, sendAlone } = this.parts;
    const { due } = this;
    this.due = [];
    const nowMs = clock.nowMs();
    for (const batch of due) {
      const { bucket, calls } = batch;
      if (bucket.gathering === batch) bucket.gathering = undefined;
      // A call that has timed out or was closed meanwhile was reported as not having happened, and must not be sent.
      const left = (calls as PendingRequest[]).filter(({ state }) => state === RequestState.Gathered);
      const isSent =
        left.length === calls.length && bucket.isProven && bus.isConnected('client') && this.publish(batch);
      for (const pending of left) {
        if (isSent) {
          pending.subject = bucket.subject;
          pending.order = batch.order;
          onSent(pending, nowMs);
        } else sendAlone(pending);
      }
    }
  };

  /** Returns false if the bus refused the message. */
  private publish(batch: Batch): boolean {
    const { bus, replyRoot, nextOrder } = this.parts;
    batch.order = nextOrder();
    try {
      const payload = Buffer.concat(batch.pieces.splice(0));
      bus.publish('client', batch.bucket.subject, payload, { replyTo: `${replyRoot}${batch.order}`, headers });
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return false;
    }
    this.sent.set(batch.order, batch);
    return true;
  }

  receive(order: number, message: BusMessage): void {
    const batch = this.sent.get(order);
    if (batch === undefined) return;
    if (message.noResponders) {
      batch.bucket.isProven = false;
      this.end(batch);
      return;
    }
    const stream = message.headers === undefined ? streamIn(message.payload) : undefined;
    if (stream !== undefined) {
      // A JetStream stream captured the request and acknowledged it. Keep waiting for the node's response.
      for (const pending of batch.calls) if (pending !== undefined) pending.stream = stream;
      return;
    }
    let answer: ReturnType<typeof decodeAnswer<'KvBatchAnswer'>>;
    try {
      answer = decodeAnswer('KvBatchAnswer', message, batch.bucket.subject, true);
    } catch (error) {
      this.end(batch, error as RingraftError);
      return;
    }
    if (answer.error) {
      this.end(batch, errorOf(answer.error, batch.bucket.name));
      return;
    }
    const { results, positions, more } = answer;
    // A node of release 0.2 sends all results in one response, in the order of the request, so a slow key delays them all.
    if (results?.length && !positions?.length) {
      batch.bucket.isProven = false;
      batch.bucket.probeDueMs = this.parts.clock.nowMs() + probeIntervalMs;
    }
    results?.forEach((result, at) => void this.takeResult(batch, positions?.[at] ?? at, result));
    if (more === true) batch.isStreamed = true;
    else this.finish(batch);
  }

  private takeResult({ bucket, calls }: Batch, at: number, result: PublicKeyAnswer): void {
    const { clock, onResult, sendAlone } = this.parts;
    const pending = calls[at];
    if (pending === undefined) return;
    calls[at] = undefined;
    if (result.error?.code === 'TOO_LARGE' && !pending.apiCall.isWrite) {
      bucket.readsAloneUntilMs = clock.nowMs() + largeValuesMs;
      if (isAwaited(pending)) sendAlone(pending);
    } else if (pending.state !== RequestState.Settled) onResult(pending, result);
  }

  private finish(batch: Batch): void {
    const { bucket, calls, isStreamed } = batch;
    if (calls.length === 0) bucket.isProven = isStreamed;
    // If an earlier response was lost, its calls time out or are retried, as they would alone.
    this.sent.delete(batch.order);
  }

  /** Ends a batch that failed as a whole. Without `error`, it did not reach a node. */
  private end({ order, calls }: Batch, error?: RingraftError): void {
    this.sent.delete(order);
    for (const pending of calls) {
      if (!isAwaited(pending)) continue;
      if (error?.happened === 'unknown' && pending.apiCall.isWrite) this.parts.onRefusal(pending, error);
      else this.parts.sendAlone(pending);
    }
  }

  /** The last batch to a matching subject that may have been denied. */
  latestTo(matches: (subject: string) => boolean): Batch | undefined {
    return [...this.sent.values()].findLast(
      ({ bucket, isStreamed, isDenied }) => !isStreamed && !isDenied && matches(bucket.subject),
    );
  }

  /**
   * NATS denied a message to the batch's subject, so the bucket's calls are sent alone until the client reconnects. The
   * denial does not say which message it means. A call that is not idempotent therefore keeps waiting for its result.
   */
  onDenied(batch: Batch): void {
    const { bucket, calls, order } = batch;
    batch.isDenied = true;
    bucket.isProven = false;
    bucket.probeDueMs = Number.POSITIVE_INFINITY;
    if (calls.length === 0) this.sent.delete(order);
    for (const pending of calls) {
      if (!isAwaited(pending) || !pending.apiCall.isRepeatable) continue;
      pending.isUncertain = true;
      this.parts.sendAlone(pending);
    }
  }

  /** Drops the batches whose responses are lost. Called periodically. */
  sweep(nowMs: number): void {
    for (const [order, { bucket, calls }] of this.sent) {
      const isOpen = (pending: PendingRequest | undefined): boolean =>
        pending !== undefined && pending.state !== RequestState.Settled;
      if (calls.length === 0 ? nowMs >= bucket.probeDueMs : !calls.some(isOpen)) this.sent.delete(order);
    }
  }

  /** Called after a reconnect, which may be to another server and with other permissions. */
  forget(): void {
    for (const bucket of this.buckets.values()) bucket.isProven = false;
    this.buckets.clear();
  }
}
