/**
 * Batches outgoing responses into one message per client and turn. Large values are sent separately, so that they delay
 * no small response.
 *
 * Invariants:
 * 1. A response is added once its operation is decided. It is sent at the end of that turn, or earlier if it fills a
 *    message. Large values wait in the `LargeResponsePacer` queue.
 * 2. Once added, only a response with a large value can be refused, and the client may retry. A value returned by a
 *    write is stored with the write's outcome.
 * 3. The in-process client gets its responses last, at the end of the turn, so that its callbacks do not delay the
 *    turn's work.
 */
import { pushOrCreate } from '../../../base/index.js';
import type { Bus, LargeResponsePacer, ReplyTo, ResultListener } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  encodeResultBatch,
  type OperationResult,
  type ResultBatch,
  responseTooLargeAdvice,
} from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import { errorResult, sendQueueFullResult } from './results.js';

/** A generous estimate of one result's encoded size without its value and message. */
const resultOverheadBytes = 64;
/** A value larger than this waits in the queue of large responses. */
export const largeValueBytes = 16 * 1024;

/** The `servedLevel` of a result that is not from a read. A read's result carries the level it was served at. */
const nonReadLevel = ConsistencyLevel.Default;

/** A leaderless result carries its siblings or members, and its causal context, in addition to the value. */
const valueBytesOf = ({ value, merged }: OperationResult): number => value.length + merged.length;

/** The result of a quorum read also lists the shard's voters. A replica id takes up to 5 bytes. */
const replicaBytesOf = ({ replica }: OperationResult): number =>
  replica ? 24 + 5 * (replica.voters.length + replica.outgoing.length) : 0;

type ReplyBuffer = { readonly replyTo: ReplyTo; readonly isLarge: boolean; results: OperationResult[]; bytes: number };

export class ResultOutbox {
  private buffers = new Map<ReplyTo, ReplyBuffer>();
  private largeBuffers = new Map<ReplyTo, ReplyBuffer>();
  /** The mailbox used last. It is cached because the responses to one message arrive consecutively. */
  private lastBuffer: ReplyBuffer | undefined;
  /** The responses for the in-process client, delivered at the end of the turn. */
  private inProcessBatches: { readonly listener: ResultListener; readonly batch: ResultBatch }[] = [];
  private isFlushing = false;
  /** The number of NATS messages sent. In-process deliveries do not count. */
  private messageCount = 0;
  results = 0;
  /** The size of the large values returned by writes that are queued for sending. */
  waitingReturnedBytes = 0;

  constructor(
    private readonly bus: Bus,
    private readonly mapEpoch: () => number,
    private readonly largeResponses: LargeResponsePacer,
    private readonly groups: Pick<RaftGroups, 'scheduleTurn'>,
    private readonly wallMs: () => number,
  ) {}

  add(replyTo: ReplyTo, outcome: OperationResult): void {
    const { maxPayloadBytes } = this.bus;
    const result = this.errorIfOversized(outcome, maxPayloadBytes);
    const isLarge = valueBytesOf(result) > largeValueBytes;
    const isLastBuffer = this.lastBuffer?.replyTo === replyTo && this.lastBuffer.isLarge === isLarge;
    const buffer = isLastBuffer && this.lastBuffer !== undefined ? this.lastBuffer : this.bufferFor(replyTo, isLarge);
    const textBytes = result.message.length + result.leaderHint.length;
    const bytes = valueBytesOf(result) + replicaBytesOf(result) + textBytes + resultOverheadBytes;
    if (buffer.bytes + bytes > maxPayloadBytes && buffer.results.length > 0) this.send(buffer);
    buffer.results = pushOrCreate(buffer.results, result);
    buffer.bytes += bytes;
  }

  /** Totals since the node started. */
  get counters(): Readonly<Record<string, number>> {
    const { waited, refused } = this.largeResponses.counters;
    return {
      resultMessages: this.messageCount,
      largeAnswersDelayed: waited,
      largeAnswersRefused: refused,
      results: this.results,
    };
  }

  /** Sends a response that has already waited in the queue of large responses. */
  sendNow(replyTo: ReplyTo, outcome: OperationResult): void {
    this.publish(replyTo, [this.errorIfOversized(outcome, this.bus.maxPayloadBytes)]);
  }

  private bufferFor(replyTo: ReplyTo, isLarge: boolean): ReplyBuffer {
    const buffers = isLarge ? this.largeBuffers : this.buffers;
    let buffer = buffers.get(replyTo);
    if (buffer === undefined) {
      buffer = { replyTo, isLarge, results: [], bytes: 0 };
      buffers.set(replyTo, buffer);
    }
    this.lastBuffer = buffer;
    return buffer;
  }

  /** Replaces an oversized result with an error. The maximum payload can be lowered, and may differ between servers. */
  private errorIfOversized(result: OperationResult, maxPayloadBytes: number): OperationResult {
    const bytes = valueBytesOf(result) + replicaBytesOf(result) + 2 * resultOverheadBytes;
    if (bytes <= maxPayloadBytes) return result;
    const message = `the value has ${valueBytesOf(result)} bytes, but a NATS message can have at most ${maxPayloadBytes}: it ${responseTooLargeAdvice(bytes)}`;
    return errorResult(result.requestId, 'TOO_LARGE', message, { maybeHappened: result.servedLevel === nonReadLevel });
  }

  flush(): void {
    this.isFlushing = true;
    this.sendBuffered();
    this.isFlushing = false;
    this.deliverInProcess();
  }

  private sendBuffered(): void {
    const { lastBuffer } = this;
    if (lastBuffer === undefined) return;
    if (this.buffers.size === 1 && !lastBuffer.isLarge) {
      // The mailbox stays, because a lone client's next request needs it again.
      if (lastBuffer.results.length > 0) this.send(lastBuffer);
    } else if (this.buffers.size > 0) {
      for (const buffer of this.buffers.values()) if (buffer.results.length > 0) this.send(buffer);
      // The `Map` is replaced instead of cleared, because its old backing table would keep the next one alive through
      // garbage collections (see the client's `RequestIdTable`).
      this.buffers = new Map();
    }
    if (this.largeBuffers.size > 0) {
      for (const buffer of this.largeBuffers.values()) if (buffer.results.length > 0) this.send(buffer);
      this.largeBuffers = new Map();
    }
    this.lastBuffer = undefined;
  }

  /** Flushes everything, including all queued large responses. */
  close(): void {
    this.flush();
    this.largeResponses.sendAll();
    this.deliverInProcess();
  }

  private send(buffer: ReplyBuffer): void {
    const { replyTo, isLarge, results, bytes } = buffer;
    buffer.results = [];
    buffer.bytes = 0;
    if (!isLarge) {
      this.largeResponses.recordSmallResponse();
      this.publish(replyTo, results);
      return;
    }
    const returnedBytes = results.reduce(
      (sum, result) => sum + (result.servedLevel === nonReadLevel ? result.value.length : 0),
      0,
    );
    this.waitingReturnedBytes += returnedBytes;
    const finish = (sentResults: OperationResult[]): void => {
      this.waitingReturnedBytes -= returnedBytes;
      this.publish(replyTo, sentResults);
    };
    this.largeResponses.add(replyTo, {
      bytes,
      bufferedBytes: bytes,
      send: () => finish(results),
      refuse: () =>
        finish(
          results.map(({ requestId, servedLevel }) => sendQueueFullResult(requestId, servedLevel === nonReadLevel)),
        ),
    });
  }

  private publish(replyTo: ReplyTo, results: OperationResult[]): void {
    this.results += results.length;
    // Results from leaderless buckets carry the node's wall clock, because clients state the deadlines of their writes
    // on it.
    const wallMs = results[0] !== undefined && results[0].merged.length > 0 ? this.wallMs() : 0;
    const batch = { results, mapEpoch: this.mapEpoch(), wallMs };
    if (typeof replyTo === 'string') {
      this.messageCount++;
      this.bus.publish('client', replyTo, encodeResultBatch(batch));
    } else {
      this.inProcessBatches = pushOrCreate(this.inProcessBatches, { listener: replyTo, batch });
      // A queued large value is sent outside a turn of the event loop, so a turn is needed to deliver it.
      if (!this.isFlushing) this.groups.scheduleTurn();
    }
  }

  private deliverInProcess(): void {
    if (this.inProcessBatches.length === 0) return;
    const { inProcessBatches } = this;
    this.inProcessBatches = [];
    for (const { listener, batch } of inProcessBatches) listener(batch);
  }
}
