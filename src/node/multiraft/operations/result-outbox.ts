/**
 * Batches outgoing responses into one message per client and turn. Large values are sent separately, so that they delay
 * no small response.
 *
 * Invariants:
 * 1. A response is added once its operation is decided. It is sent at the end of that turn, or earlier if it fills a
 *    message. Large values wait in the `LargeResponses` queue.
 * 2. Once added, only a response with a large value can be refused, and the client may retry. A value returned by a
 *    write is stored with the write's outcome.
 * 3. The in-process client gets its responses last, at the end of the turn, so that its callbacks do not delay the
 *    turn's work.
 */
import { withItem } from '../../../base/index.js';
import type { Bus, LargeResponses, ReplyTo, ResultListener } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  encodeResultBatch,
  type OperationResult,
  type ResultBatch,
  responseNeedsWords,
} from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import { busyResult, errorResult } from './results.js';

/** A generous estimate of one result's encoded size without its value and message. */
const resultOverheadBytes = 64;
/** A value larger than this waits in the queue of large responses. */
export const largeValueBytes = 16 * 1024;

/** The `servedLevel` of a result that is not from a read. A read's result carries the level it was served at. */
const notRead = ConsistencyLevel.Default;

/** A leaderless result carries its siblings or members, and its causal context, in addition to the value. */
const valueBytesOf = ({ value, merged }: OperationResult): number => value.length + merged.length;

/** The result of a quorum read also lists the shard's voters. A replica id takes up to 5 bytes. */
const replicaBytesOf = ({ replica }: OperationResult): number =>
  replica ? 24 + 5 * (replica.voters.length + replica.outgoing.length) : 0;

type Mailbox = { readonly replyTo: ReplyTo; readonly isLarge: boolean; results: OperationResult[]; bytes: number };

export class ResultOutbox {
  private mailboxes = new Map<ReplyTo, Mailbox>();
  private largeMailboxes = new Map<ReplyTo, Mailbox>();
  /** The mailbox used last. It is cached because the responses to one message arrive consecutively. */
  private last: Mailbox | undefined;
  /** The responses for the in-process client, delivered at the end of the turn. */
  private near: { readonly tell: ResultListener; readonly batch: ResultBatch }[] = [];
  private isFlushing = false;
  /** The number of NATS messages sent. In-process deliveries do not count. */
  private messages = 0;
  results = 0;
  /** The size of the large values returned by writes that are queued for sending. */
  waitingReturnedBytes = 0;

  constructor(
    private readonly bus: Bus,
    private readonly mapEpoch: () => number,
    private readonly largeAnswers: LargeResponses,
    private readonly groups: Pick<RaftGroups, 'schedule'>,
    private readonly wallMs: () => number,
  ) {}

  add(replyTo: ReplyTo, outcome: OperationResult): void {
    const { maxPayloadBytes } = this.bus;
    const result = this.sendable(outcome, maxPayloadBytes);
    const isLarge = valueBytesOf(result) > largeValueBytes;
    const isLast = this.last?.replyTo === replyTo && this.last.isLarge === isLarge;
    const mailbox = isLast && this.last !== undefined ? this.last : this.mailboxOf(replyTo, isLarge);
    const textBytes = result.message.length + result.leaderHint.length;
    const bytes = valueBytesOf(result) + replicaBytesOf(result) + textBytes + resultOverheadBytes;
    if (mailbox.bytes + bytes > maxPayloadBytes && mailbox.results.length > 0) this.send(mailbox);
    mailbox.results = withItem(mailbox.results, result);
    mailbox.bytes += bytes;
  }

  /** Totals since the node started. */
  get counters(): Readonly<Record<string, number>> {
    const { waited, refused } = this.largeAnswers.counters;
    return {
      resultMessages: this.messages,
      largeAnswersDelayed: waited,
      largeAnswersRefused: refused,
      results: this.results,
    };
  }

  /** Sends a response that has already waited in the queue of large responses. */
  sendNow(replyTo: ReplyTo, outcome: OperationResult): void {
    this.publish(replyTo, [this.sendable(outcome, this.bus.maxPayloadBytes)]);
  }

  private mailboxOf(replyTo: ReplyTo, isLarge: boolean): Mailbox {
    const mailboxes = isLarge ? this.largeMailboxes : this.mailboxes;
    let mailbox = mailboxes.get(replyTo);
    if (mailbox === undefined) {
      mailbox = { replyTo, isLarge, results: [], bytes: 0 };
      mailboxes.set(replyTo, mailbox);
    }
    this.last = mailbox;
    return mailbox;
  }

  /** Replaces an oversized result with an error. Appends can grow a value beyond the server's maximum payload, and that can be lowered. */
  private sendable(result: OperationResult, maxPayloadBytes: number): OperationResult {
    const bytes = valueBytesOf(result) + replicaBytesOf(result) + 2 * resultOverheadBytes;
    if (bytes <= maxPayloadBytes) return result;
    const message = `the value has ${valueBytesOf(result)} bytes, but a NATS message can have at most ${maxPayloadBytes}: it ${responseNeedsWords(bytes)}`;
    return errorResult(result.requestId, 'TOO_LARGE', message, { maybeHappened: result.servedLevel === notRead });
  }

  flush(): void {
    this.isFlushing = true;
    this.sendGathered();
    this.isFlushing = false;
    this.deliverInProcess();
  }

  private sendGathered(): void {
    const { last } = this;
    if (last === undefined) return;
    if (this.mailboxes.size === 1 && !last.isLarge) {
      // The mailbox stays, because a lone client's next request needs it again.
      if (last.results.length > 0) this.send(last);
    } else if (this.mailboxes.size > 0) {
      for (const mailbox of this.mailboxes.values()) if (mailbox.results.length > 0) this.send(mailbox);
      // The `Map` is replaced instead of cleared, because its old backing table would keep the next one alive through
      // garbage collections (see the client's `NumberedTable`).
      this.mailboxes = new Map();
    }
    if (this.largeMailboxes.size > 0) {
      for (const mailbox of this.largeMailboxes.values()) if (mailbox.results.length > 0) this.send(mailbox);
      this.largeMailboxes = new Map();
    }
    this.last = undefined;
  }

  /** Flushes everything, including all queued large responses. */
  close(): void {
    this.flush();
    this.largeAnswers.sendAll();
    this.deliverInProcess();
  }

  private send(mailbox: Mailbox): void {
    const { replyTo, isLarge, results, bytes } = mailbox;
    mailbox.results = [];
    mailbox.bytes = 0;
    if (!isLarge) {
      this.largeAnswers.noteSmallAnswer();
      this.publish(replyTo, results);
      return;
    }
    const returnedBytes = results.reduce((sum, one) => sum + (one.servedLevel === notRead ? one.value.length : 0), 0);
    this.waitingReturnedBytes += returnedBytes;
    const end = (told: OperationResult[]): void => {
      this.waitingReturnedBytes -= returnedBytes;
      this.publish(replyTo, told);
    };
    this.largeAnswers.add(replyTo, {
      bytes,
      heldBytes: bytes,
      send: () => end(results),
      refuse: () => end(results.map(({ requestId, servedLevel }) => busyResult(requestId, servedLevel === notRead))),
    });
  }

  private publish(replyTo: ReplyTo, results: OperationResult[]): void {
    this.results += results.length;
    // Results from leaderless buckets carry the node's wall clock, because clients state the deadlines of their writes
    // on it.
    const wallMs = results[0] !== undefined && results[0].merged.length > 0 ? this.wallMs() : 0;
    const batch = { results, mapEpoch: this.mapEpoch(), wallMs };
    if (typeof replyTo === 'string') {
      this.messages++;
      this.bus.publish('client', replyTo, encodeResultBatch(batch));
    } else {
      this.near = withItem(this.near, { tell: replyTo, batch });
      // A queued large value is sent outside a turn of the event loop, so a turn is needed to deliver it.
      if (!this.isFlushing) this.groups.schedule();
    }
  }

  private deliverInProcess(): void {
    if (this.near.length === 0) return;
    const { near } = this;
    this.near = [];
    for (const { tell, batch } of near) tell(batch);
  }
}
