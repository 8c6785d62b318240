/**
 * Large answers on their way out. A connection sends what it is given in order, so whoever is given a small answer waits for all that
 * was given before: one asker who reads a lot at once would keep all others waiting. So only so many bytes of large answers are
 * under way at a time, for all together and for each asker; the others wait, and askers take turns.
 *
 * Invariants:
 * 1. An answer is either sent or refused, once.
 * 2. It is under way until the server has it, by a round trip that was begun behind it.
 * 3. While others get small answers an asker for whom more waits rests four times as long as its last answer took. Its part counts as
 *    under way until then, the room of all is free at once.
 * 4. Where none of an asker is under way its next one may go, however large it is, unless others fill the connection.
 */
import type { Clock } from '../../base/index.js';
import type { Bus } from './bus.js';
import type { ReplyTo } from './local-channel.js';

/** A smaller one is nothing that anybody would notice, and goes at once. */
export const minLargeBytes = 64 * 1024;

export type LargeAnswerLimits = {
  /** No further answer leaves while more are under way: of all askers, and of one. */
  readonly underWayBytes: number;
  readonly underWayBytesOfAsker: number;
  /** Of those that wait; what would make it more is refused. */
  readonly heldBytes: number;
  /** Of an asker for whom more waits, after each answer. */
  readonly maxRestMs: number;
};

const usualLimits: LargeAnswerLimits = {
  underWayBytes: 2 * 1024 * 1024,
  underWayBytesOfAsker: 256 * 1024,
  heldBytes: 64 * 1024 * 1024,
  maxRestMs: 200,
};

/** The usual limits, with another one for those that wait. */
export const holding = (heldBytes = usualLimits.heldBytes): LargeAnswerLimits => ({ ...usualLimits, heldBytes });

/** For each millisecond that an answer took. */
const restForTime = 4;
/** Whoever got a small answer in this time is likely to ask again. */
const recentMs = 2000;

/** For an answer that is not at hand when its turn comes. It counts as under way from `hold` on, and the function that it returns says that it was sent. */
export type AnswerTurn = { hold(): () => void };

export type LargeAnswer = {
  readonly bytes: number;
  /** What it keeps in memory while it waits. */
  readonly heldBytes: number;
  send(turn: AnswerTurn): void;
  /** Absent: it must not be refused, for it tells what became of writes. */
  refuse?(): void;
};

type Waiting = { readonly answer: LargeAnswer; readonly sinceMs: number };
type Asker = { readonly name: ReplyTo; underWayBytes: number; readonly waiting: Waiting[] };

const sweepMs = 50;

/** A client hears everything on one inbox, with a token of its own behind it for each answer. */
const askerOf = (replyTo: ReplyTo): ReplyTo =>
  typeof replyTo === 'string' ? replyTo.slice(0, Math.max(0, replyTo.lastIndexOf('.'))) || replyTo : replyTo;

export class LargeAnswers {
  /** Those of whom anything is under way or waits; who is served goes to the end. */
  private readonly askers = new Map<ReplyTo, Asker>();
  private underWayBytes = 0;
  private heldBytes = 0;
  private waitingCount = 0;
  private isSweeping = false;
  private smallAnswerMs = Number.NEGATIVE_INFINITY;
  readonly counters = { waited: 0, refused: 0 };

  constructor(
    private readonly bus: Pick<Bus, 'flush' | 'isConnected'>,
    private readonly clock: Clock,
    /** What waited for so long is refused: whoever asked for it is about to ask again. Absent: it waits on. */
    private readonly maxWaitMs?: number,
    private readonly limits = usualLimits,
  ) {}

  /** Sends the answer now or later, or refuses it. */
  add(replyTo: ReplyTo, answer: LargeAnswer): void {
    const name = askerOf(replyTo);
    let asker = this.askers.get(name);
    if (asker === undefined) {
      asker = { name, underWayBytes: 0, waiting: [] };
      this.askers.set(name, asker);
    }
    if (asker.waiting.length === 0 && this.hasRoomFor(asker)) {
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

  /** Somebody is served who would wait for what is large. */
  noteSmallAnswer(): void {
    this.smallAnswerMs = this.clock.nowMs();
  }

  /** All that waits leaves at once: the process is about to end. */
  sendAll(): void {
    for (const asker of [...this.askers.values()])
      for (const { answer } of this.take(asker, asker.waiting.length)) this.send(asker, answer);
  }

  private hasRoomFor(asker: Asker): boolean {
    const { underWayBytes, underWayBytesOfAsker } = this.limits;
    return this.underWayBytes < underWayBytes && asker.underWayBytes < underWayBytesOfAsker;
  }

  private keep(asker: Asker, waiting: Waiting): void {
    this.waitingCount++;
    this.heldBytes += waiting.answer.heldBytes;
    asker.waiting.push(waiting);
  }

  private take(asker: Asker, count: number): readonly Waiting[] {
    const taken = asker.waiting.splice(0, count);
    this.waitingCount -= taken.length;
    for (const { answer } of taken) this.heldBytes -= answer.heldBytes;
    return taken;
  }

  private send(asker: Asker, answer: LargeAnswer): void {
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

  private awaitArrival(asker: Asker, bytes: number): void {
    const sentMs = this.clock.nowMs();
    const release = (): void => {
      asker.underWayBytes -= bytes;
      this.forget(asker);
      this.sendWaiting();
    };
    const arrived = (): void => {
      this.underWayBytes -= bytes;
      const nowMs = this.clock.nowMs();
      const restMs = Math.min(this.limits.maxRestMs, restForTime * Math.max(1, nowMs - sentMs));
      const mayDisturb = asker.waiting.length > 0 && nowMs - this.smallAnswerMs <= recentMs;
      if (mayDisturb && restMs > 0) {
        this.clock.after(restMs, release);
        this.sendWaiting();
      } else release();
    };
    // What was lost with the connection is not under way any more either.
    if (this.bus.isConnected('client')) this.bus.flush('client').then(arrived, arrived);
    else this.clock.defer(arrived);
  }

  private sendWaiting(): void {
    for (let isSending = true; isSending; ) {
      isSending = false;
      for (const asker of [...this.askers.values()]) {
        if (asker.waiting.length === 0 || !this.hasRoomFor(asker)) continue;
        this.askers.delete(asker.name);
        this.askers.set(asker.name, asker);
        for (const { answer } of this.take(asker, 1)) this.send(asker, answer);
        isSending = true;
      }
    }
  }

  private refuse(answer: LargeAnswer): void {
    this.counters.refused++;
    answer.refuse?.();
  }

  private forget(asker: Asker): void {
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
