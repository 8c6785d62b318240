/**
 * Answers on their way out: one message per client and turn, however many operations it answers. Large values go apart, so that no
 * small answer waits for them.
 *
 * Invariants:
 * 1. An answer is added once its operation is decided, and leaves at the end of that turn or, when it fills a message, before;
 *    large values leave in their turn (`LargeAnswers`).
 * 2. Only values are ever refused once they were added: whoever asked for one may ask again. That of a write is remembered with it.
 * 3. Whoever asked in this process is told at the end of a turn, after all others were sent theirs: what it does then is no part of the
 *    turn's work.
 */
import type { Bus, LargeAnswers, ReplyTo, TellResults } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  encodeResultBatch,
  type OperationResult,
  type ResultBatch,
} from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import { busyResult, errorResult } from './results.js';

/** Bytes of one result on the wire beside its value and message; generous. */
const resultOverheadBytes = 64;
/** A larger value waits for its turn to be sent. */
export const largeValueBytes = 16 * 1024;

/** What was read has the level it was read at. */
const notRead = ConsistencyLevel.Default;

/** A leaderless result has its siblings or members, and its context, beside the value. */
const valueBytesOf = ({ value, merged }: OperationResult): number => value.length + merged.length;

type Mailbox = { readonly replyTo: ReplyTo; readonly isLarge: boolean; results: OperationResult[]; bytes: number };

export class ResultOutbox {
  private mailboxes = new Map<ReplyTo, Mailbox>();
  private largeMailboxes = new Map<ReplyTo, Mailbox>();
  /** The one that was added to last: answers to one message come one after another. */
  private last: Mailbox | undefined;
  /** For this process, at the end of the turn. */
  private near: { readonly tell: TellResults; readonly batch: ResultBatch }[] = [];
  private isFlushing = false;
  /** What is told in this process is no message. */
  private messages = 0;
  results = 0;
  /** Of the large values that writes have returned, while they wait for their turn. */
  waitingReturnedBytes = 0;

  constructor(
    private readonly bus: Bus,
    private readonly mapEpoch: () => number,
    private readonly largeAnswers: LargeAnswers,
    private readonly groups: Pick<RaftGroups, 'schedule'>,
    private readonly wallMs: () => number,
  ) {}

  add(replyTo: ReplyTo, outcome: OperationResult): void {
    const { maxPayloadBytes } = this.bus;
    const result = this.sendable(outcome, maxPayloadBytes);
    const isLarge = valueBytesOf(result) > largeValueBytes;
    const isLast = this.last?.replyTo === replyTo && this.last.isLarge === isLarge;
    const mailbox = isLast && this.last !== undefined ? this.last : this.mailboxOf(replyTo, isLarge);
    const bytes = valueBytesOf(result) + result.message.length + result.leaderHint.length + resultOverheadBytes;
    if (mailbox.bytes + bytes > maxPayloadBytes && mailbox.results.length > 0) this.send(mailbox);
    mailbox.results.push(result);
    mailbox.bytes += bytes;
  }

  /** Since the start. */
  get counters(): Readonly<Record<string, number>> {
    const { waited, refused } = this.largeAnswers.counters;
    return {
      resultMessages: this.messages,
      largeAnswersDelayed: waited,
      largeAnswersRefused: refused,
      results: this.results,
    };
  }

  /** It had its turn. */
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

  /** A value can have grown, by appending, beyond what a message of this server carries. */
  private sendable(result: OperationResult, maxPayloadBytes: number): OperationResult {
    if (valueBytesOf(result) + 2 * resultOverheadBytes <= maxPayloadBytes) return result;
    const message = `the value has ${valueBytesOf(result)} bytes; a message of this NATS server carries ${maxPayloadBytes} (max_payload)`;
    return errorResult(result.requestId, 'TOO_LARGE', message, { maybeHappened: result.servedLevel === notRead });
  }

  flush(): void {
    this.isFlushing = true;
    this.sendGathered();
    this.isFlushing = false;
    this.tellNear();
  }

  private sendGathered(): void {
    if (this.mailboxes.size > 0) {
      for (const mailbox of this.mailboxes.values()) if (mailbox.results.length > 0) this.send(mailbox);
      // A cleared one would hold on to the next table (see the client's NumberedTable).
      this.mailboxes = new Map();
    }
    if (this.largeMailboxes.size > 0) {
      for (const mailbox of this.largeMailboxes.values()) if (mailbox.results.length > 0) this.send(mailbox);
      this.largeMailboxes = new Map();
    }
    this.last = undefined;
  }

  /** The same, and nothing waits for its turn any more. */
  close(): void {
    this.flush();
    this.largeAnswers.sendAll();
    this.tellNear();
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
    // Clients of leaderless buckets say by this clock when they give a write up.
    const wallMs = results[0] !== undefined && results[0].merged.length > 0 ? this.wallMs() : 0;
    const batch = { results, mapEpoch: this.mapEpoch(), wallMs };
    if (typeof replyTo === 'string') {
      this.messages++;
      this.bus.publish('client', replyTo, encodeResultBatch(batch));
    } else {
      this.near.push({ tell: replyTo, batch });
      // A large value that has waited for its turn has it outside those of the node.
      if (!this.isFlushing) this.groups.schedule();
    }
  }

  private tellNear(): void {
    if (this.near.length === 0) return;
    const { near } = this;
    this.near = [];
    for (const { tell, batch } of near) tell(batch);
  }
}
