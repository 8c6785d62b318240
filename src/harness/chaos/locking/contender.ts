/**
 * One who wants locks and uses what they guard, always with his number, as docs/locks.md tells programs to. Now and then everything of him stands
 * still, often for longer than his lease lasts, and he goes on as if nothing had been.
 *
 * Invariant: he is *sure* of a lock from the first look after it was answered to the last look that said `isHeld`. The stamps are taken within:
 * after the first, before the last. What he believes without looking, as while he stands still, is no part of it.
 */
import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../base/index.js';
import type { Locking, Outcome } from '../operation.js';
import { chance, Pacer, pick } from '../workload.js';
import type { ContenderWork, Deed, Use, UseAnswer } from './work.js';

/** `Held` of src/client/locks, as programs know it. */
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
  readonly tell: (deed: Deed) => void;
  /** No timer and no answer comes through meanwhile. */
  readonly standStill: (ms: number) => Promise<void>;
};

const ttlsMs = [1000, 1500, 3000] as const;
const lastTtlMs = 3000;
const waitMs = 15_000;
const maxUses = 5;
const betweenUsesMs = [5, 120] as const;
/** So that he has to renew what he holds, as three of ten do. */
const longBetweenUsesMs = [200, 900] as const;
const longPercent = 30;
/** Of a hundred uses, and of a hundred times that he waits. */
const stillPercent = 8;
const stillWaitingPercent = 3;

type Holding = { readonly name: string; readonly held: HeldLock; sureFromMs: number | undefined; sureToMs: number };
type End = Extract<Locking, { op: 'hold' }>['end'];

export class Contender {
  private isRunning = true;
  private readonly working: Promise<void>;

  constructor(private readonly parts: ContenderParts) {
    this.working = this.work();
    // Whoever waits for its end hears of it.
    this.working.catch(() => {});
  }

  /** Rejects where something was thrown that is no operating error. */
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

  /** Reads the number there and writes the next one. False: a greater fencing number was there before. */
  private async addOne(holding: Holding): Promise<boolean> {
    const { use, random } = this.parts;
    const { name, held } = holding;
    const { fencing } = held;
    const read = await use(name, { op: 'guard', fencing, what: 'read', number: 0 });
    this.look(holding);
    if (!read.isAccepted) return false;
    // He takes it for his own, and does not look again.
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

/** Why it is held no more. */
function endOf({ signal }: HeldLock): End {
  if (!signal.aborted) return 'unsaid';
  return isCutShort(signal.reason) ? 'cutShort' : 'over';
}
