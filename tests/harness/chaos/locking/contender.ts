/**
 * A client that acquires locks and accesses the guarded resource, always with its fencing token, as docs/transactions.md
 * instructs. Now and then it pauses completely, often for longer than its lease, and then continues as if nothing had
 * happened.
 *
 * Invariant: the client is *sure* of a lock from its first check of `isHeld` after acquiring it to the last check that
 * returned true. Both timestamps lie inside that interval: after the first check and before the last. What the client
 * assumes without checking, for example during a pause, does not count.
 */
import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../../src/base/index.js';
import type { Locking, Outcome } from '../operation.js';
import { chance, Pacer, pick } from '../workload.js';
import type { ContenderWork, LockEvent, Use, UseAnswer } from './work.js';

/** The public view of `Held` in src/client/locks. */
export type HeldLock = {
  readonly fencing: number;
  readonly isHeld: boolean;
  readonly signal: AbortSignal;
  release(): Promise<void>;
};

export type ContenderParts = ContenderWork & {
  readonly clock: Clock;
  readonly random: Random;
  readonly nowMs: () => number;
  readonly lock: (name: string, ttlMs: number, waitMs: number) => Promise<HeldLock>;
  readonly use: (lock: string, use: Use) => Promise<UseAnswer>;
  readonly tell: (deed: LockEvent) => void;
  /** Pauses the client. No timer fires and no response is handled during the pause. */
  readonly standStill: (ms: number) => Promise<void>;
};

const ttlsMs = [1000, 1500, 3000] as const;
const lastTtlMs = 3000;
const waitMs = 15_000;
const maxUses = 5;
const betweenUsesMs = [5, 120] as const;
/**
 * The range of pauses between a holder's accesses to the guarded resource, long enough that it must renew its lease.
 * `longPercent` of the lock acquisitions use this range.
 */
const longBetweenUsesMs = [200, 900] as const;
const longPercent = 30;
/** The probability of a pause, in percent, per access and per wait for a lock. */
const stillPercent = 8;
const stillWaitingPercent = 3;

type Holding = { readonly name: string; readonly held: HeldLock; sureFromMs: number | undefined; sureToMs: number };
type End = Extract<Locking, { op: 'hold' }>['end'];

export class Contender {
  private isRunning = true;
  private readonly working: Promise<void>;

  constructor(private readonly parts: ContenderParts) {
    this.working = this.work();
    // Errors are reported through `ended` and `stop`.
    this.working.catch(() => {});
  }

  /** Rejects if anything other than an operating error was thrown. */
  get ended(): Promise<void> {
    return this.working;
  }

  stop(): Promise<void> {
    this.isRunning = false;
    return this.working;
  }

  async takeLast(lastWaitMs: number): Promise<void> {
    const { nowMs, locks } = this.parts;
    for (const name of locks) {
      const untilMs = nowMs() + lastWaitMs;
      let held: HeldLock | undefined;
      while (held === undefined && nowMs() < untilMs) {
        held = await this.take(name, lastTtlMs, Math.ceil(untilMs - nowMs()), true);
      }
      if (held !== undefined) await this.hold(name, held, 1);
    }
  }

  private async work(): Promise<void> {
    const { clock, random, perSecond, locks } = this.parts;
    const pacer = new Pacer(clock, random, perSecond);
    while (this.isRunning) {
      await pacer.turn();
      if (!this.isRunning) return;
      const name = pick(random, locks);
      const taking = this.take(name, pick(random, ttlsMs), waitMs, false);
      if (chance(random, stillWaitingPercent)) {
        await pause(clock, randomBetween(random, ...betweenUsesMs));
        await this.standStill(ttlsMs[0]);
      }
      const held = await taking;
      if (held !== undefined) await this.hold(name, held, randomBetween(random, 1, maxUses));
    }
  }

  private standStill(ttlMs: number): Promise<void> {
    return this.parts.standStill(randomBetween(this.parts.random, ttlMs / 2, 2.5 * ttlMs));
  }

  private async take(name: string, ttlMs: number, forMs: number, isLast: boolean): Promise<HeldLock | undefined> {
    const { nowMs, tell, lock } = this.parts;
    const startMs = nowMs();
    const call = { op: 'lock', ttlMs, ...(isLast ? { isLast } : {}) } as const;
    const told = (outcome: Outcome): void => tell({ key: name, call, startMs, endMs: nowMs(), outcome });
    try {
      const held = await lock(name, ttlMs, forMs);
      told({ kind: 'ok', revision: held.fencing });
      return held;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      told({ kind: 'failed', code: error.code });
      return undefined;
    }
  }

  private async hold(name: string, held: HeldLock, uses: number): Promise<void> {
    const { clock, random } = this.parts;
    const holding: Holding = { name, held, sureFromMs: undefined, sureToMs: 0 };
    const betweenMs: readonly [number, number] = chance(random, longPercent) ? longBetweenUsesMs : betweenUsesMs;
    for (let left = uses; left > 0 && this.look(holding); left--) {
      if (!(await this.addOne(holding))) break;
      await pause(clock, randomBetween(random, ...betweenMs));
    }
    const isStillHeld = this.look(holding);
    const end = isStillHeld ? 'released' : endOf(held);
    if (isStillHeld) await held.release().catch(mustBeOperating);
    const { sureFromMs, sureToMs } = holding;
    const { fencing } = held;
    if (sureFromMs === undefined) return;
    const call = { op: 'hold', fencing, end } as const;
    this.parts.tell({ key: name, call, startMs: sureFromMs, endMs: sureToMs, outcome: { kind: 'ok', revision: 0 } });
  }

  /**
   * Reads the guarded number and writes the next one. Returns false if the resource has seen a higher fencing token.
   */
  private async addOne(holding: Holding): Promise<boolean> {
    const { use, random } = this.parts;
    const { name, held } = holding;
    const { fencing } = held;
    const read = await use(name, { op: 'guard', fencing, what: 'read', number: 0 });
    this.look(holding);
    if (!read.isAccepted) return false;
    // The client assumes that it still holds the lock, and does not check again after the pause.
    if (chance(random, stillPercent)) await this.standStill(ttlsMs[1]);
    const written = await use(name, { op: 'guard', fencing, what: 'write', number: read.number + 1 });
    this.look(holding);
    return written.isAccepted;
  }

  private look(holding: Holding): boolean {
    const { nowMs } = this.parts;
    const beforeMs = nowMs();
    if (!holding.held.isHeld) return false;
    holding.sureFromMs ??= nowMs();
    holding.sureToMs = Math.max(beforeMs, holding.sureFromMs);
    return true;
  }
}

function mustBeOperating(error: unknown): void {
  if (!isRingraftError(error)) throw error;
}

/** The lease or one of its keys was gone, although the holder had renewed in time. */
const isCutShort = (reason: unknown): boolean =>
  isRingraftError(reason, 'LEASE_OVER') && isRingraftError(reason.cause, 'LEASE_OVER');

/** Why the lock is no longer held. */
function endOf({ signal }: HeldLock): End {
  if (!signal.aborted) return 'unsaid';
  return isCutShort(signal.reason) ? 'cutShort' : 'over';
}
