/**
 * Paces large responses to prevent head-of-line blocking. A connection sends in order, so one client that reads a lot
 * would delay the small responses of all other clients. The bytes of large responses in flight are therefore limited,
 * in total and per client ("asker"). The rest wait, and clients are served round-robin.
 *
 * Invariants:
 * 1. A response is either sent or refused, once.
 * 2. It is in flight until a round trip begun after it shows that the server has it.
 * 3. While other clients get small responses, a client with a backlog pauses for four times as long as its last
 *    response took. During the pause the bytes still count against its own limit, but not against the total.
 * 4. A client with nothing in flight may be sent its next response, however large, unless other clients fill the
 *    connection.
 */
import type { Clock } from '../../base/index.js';
import type { Bus } from './bus.js';
import type { ReplyTo } from './local-channel.js';

/** A smaller response causes no noticeable delay, and is sent immediately. */
export const minLargeBytes = 64 * 1024;

export type LargeResponseLimits = {
  /** No further response is sent while this many bytes are in flight, in total or for one client. */
  readonly underWayBytes: number;
  readonly underWayBytesOfAsker: number;
  /** The memory limit for waiting responses. A response that would exceed it is refused. */
  readonly heldBytes: number;
  /** The longest pause after each response for a client with a backlog. */
  readonly maxRestMs: number;
};

const defaultLimits: LargeResponseLimits = {
  underWayBytes: 2 * 1024 * 1024,
  underWayBytesOfAsker: 256 * 1024,
  heldBytes: 64 * 1024 * 1024,
  maxRestMs: 200,
};

/** The default limits, with a different memory limit for waiting responses. */
export const holding = (heldBytes = defaultLimits.heldBytes): LargeResponseLimits => ({ ...defaultLimits, heldBytes });

/** The pause as a multiple of the time that a response took. */
const pauseFactor = 4;
/** A client that got a small response within this time is likely to send more requests. */
const recentMs = 2000;

/**
 * Passed to a response that has reached the front of the queue. If the response is not ready yet, the sender calls
 * `hold`: it then counts as in flight, and the sender calls the returned function once it is sent.
 */
export type ResponseTurn = { hold(): () => void };

export type LargeResponse = {
  readonly bytes: number;
  /** The memory that the response occupies while it waits. */
  readonly heldBytes: number;
  send(turn: ResponseTurn): void;
  /** Absent if the response must not be refused, because it reports the outcome of writes. */
  refuse?(): void;
};

type Waiting = { readonly answer: LargeResponse; readonly sinceMs: number };
type Recipient = { readonly name: ReplyTo; underWayBytes: number; readonly waiting: Waiting[] };

const sweepMs = 50;

/** Identifies the client by its inbox: the reply subject without its last token, which differs for each request. */
const askerOf = (replyTo: ReplyTo): ReplyTo =>
  typeof replyTo === 'string' ? replyTo.slice(0, Math.max(0, replyTo.lastIndexOf('.'))) || replyTo : replyTo;

export class LargeResponses {
  /** The clients with responses in flight or waiting, in round-robin order. */
  private readonly askers = new Map<ReplyTo, Recipient>();
  private underWayBytes = 0;
  private heldBytes = 0;
  private waitingCount = 0;
  private isSweeping = false;
  private smallAnswerMs = Number.NEGATIVE_INFINITY;
  readonly counters = { waited: 0, refused: 0 };

  constructor(
    private readonly bus: Pick<Bus, 'flush' | 'isConnected'>,
    private readonly clock: Clock,
    /**
     * A response that has waited this long is refused, because its client is about to retry. If absent, responses wait
     * indefinitely.
     */
    private readonly maxWaitMs?: number,
    private readonly limits = defaultLimits,
  ) {}

  /** Sends the response now or later, or refuses it. */
  add(replyTo: ReplyTo, answer: LargeResponse): void {
    const name = askerOf(replyTo);
    let asker = this.askers.get(name);
    if (asker === undefined) {
      asker = { name, underWayBytes: 0, waiting: [] };
      this.askers.set(name, asker);
    }
    if (asker.waiting.length === 0 && this.hasCapacityFor(asker)) {
      this.send(asker, answer);
    } else if (answer.refuse !== undefined && this.heldBytes + answer.heldBytes > this.limits.heldBytes) {
      this.refuse(answer);
      this.forget(asker);
    } else {
      this.counters.waited++;
      this.keep(asker, { answer, sinceMs: this.clock.nowMs() });
      if (this.maxWaitMs !== undefined) this.sweepSoon(this.maxWaitMs);
    }
  }

  /** Records a small response, which shows that there are clients whom large responses would delay. */
  noteSmallAnswer(): void {
    this.smallAnswerMs = this.clock.nowMs();
  }

  /** Sends all waiting responses immediately. Called at shutdown. */
  sendAll(): void {
    for (const asker of [...this.askers.values()])
      for (const { answer } of this.take(asker, asker.waiting.length)) this.send(asker, answer);
  }

  private hasCapacityFor(asker: Recipient): boolean {
    const { underWayBytes, underWayBytesOfAsker } = this.limits;
    return this.underWayBytes < underWayBytes && asker.underWayBytes < underWayBytesOfAsker;
  }

  private keep(asker: Recipient, waiting: Waiting): void {
    this.waitingCount++;
    this.heldBytes += waiting.answer.heldBytes;
    asker.waiting.push(waiting);
  }

  private take(asker: Recipient, count: number): readonly Waiting[] {
    const taken = asker.waiting.splice(0, count);
    this.waitingCount -= taken.length;
    for (const { answer } of taken) this.heldBytes -= answer.heldBytes;
    return taken;
  }

  private send(asker: Recipient, answer: LargeResponse): void {
    const { bytes } = answer;
    this.underWayBytes += bytes;
    asker.underWayBytes += bytes;
    let isHeld = false;
    const onSent = (): void => this.awaitArrival(asker, bytes);
    const hold = (): (() => void) => {
      isHeld = true;
      return onSent;
    };
    answer.send({ hold });
    if (!isHeld) onSent();
  }

  private awaitArrival(asker: Recipient, bytes: number): void {
    const sentMs = this.clock.nowMs();
    const release = (): void => {
      asker.underWayBytes -= bytes;
      this.forget(asker);
      this.sendWaiting();
    };
    const arrived = (): void => {
      this.underWayBytes -= bytes;
      const nowMs = this.clock.nowMs();
      const restMs = Math.min(this.limits.maxRestMs, pauseFactor * Math.max(1, nowMs - sentMs));
      const mayDisturb = asker.waiting.length > 0 && nowMs - this.smallAnswerMs <= recentMs;
      if (mayDisturb && restMs > 0) {
        this.clock.after(restMs, release);
        this.sendWaiting();
      } else release();
    };
    // A response that was lost with the connection is no longer in flight either.
    if (this.bus.isConnected('client')) this.bus.flush('client').then(arrived, arrived);
    else this.clock.defer(arrived);
  }

  private sendWaiting(): void {
    for (let isSending = true; isSending; ) {
      isSending = false;
      for (const asker of [...this.askers.values()]) {
        if (asker.waiting.length === 0 || !this.hasCapacityFor(asker)) continue;
        this.askers.delete(asker.name);
        this.askers.set(asker.name, asker);
        for (const { answer } of this.take(asker, 1)) this.send(asker, answer);
        isSending = true;
      }
    }
  }

  private refuse(answer: LargeResponse): void {
    this.counters.refused++;
    answer.refuse?.();
  }

  private forget(asker: Recipient): void {
    if (asker.waiting.length === 0 && asker.underWayBytes === 0) this.askers.delete(asker.name);
  }

  private sweepSoon(waitMs: number): void {
    if (this.isSweeping) return;
    this.isSweeping = true;
    this.clock.after(sweepMs, () => {
      this.isSweeping = false;
      const dueMs = this.clock.nowMs() - waitMs;
      for (const asker of [...this.askers.values()]) {
        const isLate = ({ answer, sinceMs }: Waiting): boolean => answer.refuse !== undefined && sinceMs <= dueMs;
        const all = this.take(asker, asker.waiting.length);
        for (const waiting of all) if (!isLate(waiting)) this.keep(asker, waiting);
        for (const waiting of all) if (isLate(waiting)) this.refuse(waiting.answer);
        this.forget(asker);
      }
      if (this.waitingCount > 0) this.sweepSoon(waitMs);
    });
  }
}
