/**
 * A client that acquires locks and accesses the guarded resource, always with its fencing token, as docs/locks.md
 * instructs. Now and then it pauses completely, often for longer than its lease, and then continues as if nothing had
 * happened.
 *
 * Invariant: the client is *sure* of a lock from its first check of `isHeld` after acquiring it to the last check that
 * returned true. Both timestamps lie inside that interval: after the first check and before the last. What the client
 * assumes without checking, for example during a pause, does not count.
 */
import { type Clock, isRingraftError, pause, type Random, randomBetween } from '../../../../src/base/index.js';
import { chance, type LockCall, pick, type RecordedOutcome, RoundPacer } from '../../../../src/tools/checker/index.js';
import type { AccessResult, ContenderConfig, LockEvent, ResourceAccess } from './ports.js';

/** The public view of `Held` in src/client/locks. */
export type HeldLock = {
  readonly fencing: number;
  readonly isHeld: boolean;
  readonly signal: AbortSignal;
  release(): Promise<void>;
};

export type LockContenderDeps = ContenderConfig & {
  readonly clock: Clock;
  readonly random: Random;
  readonly nowMs: () => number;
  readonly lock: (name: string, ttlMs: number, waitMs: number) => Promise<HeldLock>;
  readonly accessResource: (lock: string, access: ResourceAccess) => Promise<AccessResult>;
  readonly report: (lockEvent: LockEvent) => void;
  /** Pauses the client. No timer fires and no response is handled during the pause. */
  readonly freeze: (ms: number) => Promise<void>;
};

const ttlsMs = [1000, 1500, 3000] as const;
const finalTtlMs = 3000;
const waitMs = 15_000;
const maxAccesses = 5;
const accessGapMs = [5, 120] as const;
/**
 * The range of pauses between a holder's accesses to the guarded resource, long enough that it must renew its lease.
 * `longGapPercent` of the lock acquisitions use this range.
 */
const longAccessGapMs = [200, 900] as const;
const longGapPercent = 30;
/** The probability of a pause, in percent, per access and per wait for a lock. */
const freezePercent = 8;
const freezeWhileWaitingPercent = 3;

type HoldState = {
  readonly name: string;
  readonly heldLock: HeldLock;
  sureFromMs: number | undefined;
  sureToMs: number;
};
type HoldEnd = Extract<LockCall, { op: 'hold' }>['end'];

export class LockContender {
  private isRunning = true;
  private readonly workTask: Promise<void>;

  constructor(private readonly deps: LockContenderDeps) {
    this.workTask = this.work();
    // Errors are reported through `finished` and `stop`.
    this.workTask.catch(() => {});
  }

  /** Rejects if anything other than an operating error was thrown. */
  get finished(): Promise<void> {
    return this.workTask;
  }

  stop(): Promise<void> {
    this.isRunning = false;
    return this.workTask;
  }

  async acquireFinal(finalWaitMs: number): Promise<void> {
    const { nowMs, locks } = this.deps;
    for (const name of locks) {
      const deadlineMs = nowMs() + finalWaitMs;
      let heldLock: HeldLock | undefined;
      while (heldLock === undefined && nowMs() < deadlineMs) {
        heldLock = await this.acquire(name, finalTtlMs, Math.ceil(deadlineMs - nowMs()), true);
      }
      if (heldLock !== undefined) await this.hold(name, heldLock, 1);
    }
  }

  private async work(): Promise<void> {
    const { clock, random, roundsPerSecond, locks } = this.deps;
    const pacer = new RoundPacer(clock, random, roundsPerSecond);
    while (this.isRunning) {
      await pacer.waitForTurn();
      if (!this.isRunning) return;
      const name = pick(random, locks);
      const acquiring = this.acquire(name, pick(random, ttlsMs), waitMs, false);
      if (chance(random, freezeWhileWaitingPercent)) {
        await pause(clock, randomBetween(random, ...accessGapMs));
        await this.freeze(ttlsMs[0]);
      }
      const heldLock = await acquiring;
      if (heldLock !== undefined) await this.hold(name, heldLock, randomBetween(random, 1, maxAccesses));
    }
  }

  private freeze(ttlMs: number): Promise<void> {
    return this.deps.freeze(randomBetween(this.deps.random, ttlMs / 2, 2.5 * ttlMs));
  }

  private async acquire(
    name: string,
    ttlMs: number,
    maxWaitMs: number,
    isLast: boolean,
  ): Promise<HeldLock | undefined> {
    const { nowMs, report, lock } = this.deps;
    const startMs = nowMs();
    const call = { op: 'lock', ttlMs, ...(isLast ? { isLast } : {}) } as const;
    const reportOutcome = (outcome: RecordedOutcome): void =>
      report({ key: name, call, startMs, endMs: nowMs(), outcome });
    try {
      const heldLock = await lock(name, ttlMs, maxWaitMs);
      reportOutcome({ kind: 'ok', revision: heldLock.fencing });
      return heldLock;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      reportOutcome({ kind: 'failed', code: error.code });
      return undefined;
    }
  }

  private async hold(name: string, heldLock: HeldLock, accessCount: number): Promise<void> {
    const { clock, random } = this.deps;
    const holdState: HoldState = { name, heldLock, sureFromMs: undefined, sureToMs: 0 };
    const gapMs: readonly [number, number] = chance(random, longGapPercent) ? longAccessGapMs : accessGapMs;
    for (let remainingAccesses = accessCount; remainingAccesses > 0 && this.checkHeld(holdState); remainingAccesses--) {
      if (!(await this.incrementGuarded(holdState))) break;
      await pause(clock, randomBetween(random, ...gapMs));
    }
    const isStillHeld = this.checkHeld(holdState);
    const end = isStillHeld ? 'released' : holdEndOf(heldLock);
    if (isStillHeld) await heldLock.release().catch(rethrowUnexpected);
    const { sureFromMs, sureToMs } = holdState;
    const { fencing } = heldLock;
    if (sureFromMs === undefined) return;
    const call = { op: 'hold', fencing, end } as const;
    this.deps.report({ key: name, call, startMs: sureFromMs, endMs: sureToMs, outcome: { kind: 'ok', revision: 0 } });
  }

  /**
   * Reads the guarded number and writes the next one. Returns false if the resource has seen a higher fencing token.
   */
  private async incrementGuarded(holdState: HoldState): Promise<boolean> {
    const { accessResource, random } = this.deps;
    const { name, heldLock } = holdState;
    const { fencing } = heldLock;
    const readResult = await accessResource(name, { op: 'guard', fencing, what: 'read', number: 0 });
    this.checkHeld(holdState);
    if (!readResult.isAccepted) return false;
    // The client assumes that it still holds the lock, and does not check again after the pause.
    if (chance(random, freezePercent)) await this.freeze(ttlsMs[1]);
    const writeResult = await accessResource(name, {
      op: 'guard',
      fencing,
      what: 'write',
      number: readResult.number + 1,
    });
    this.checkHeld(holdState);
    return writeResult.isAccepted;
  }

  private checkHeld(holdState: HoldState): boolean {
    const { nowMs } = this.deps;
    const beforeMs = nowMs();
    if (!holdState.heldLock.isHeld) return false;
    holdState.sureFromMs ??= nowMs();
    holdState.sureToMs = Math.max(beforeMs, holdState.sureFromMs);
    return true;
  }
}

function rethrowUnexpected(error: unknown): void {
  if (!isRingraftError(error)) throw error;
}

/** The lease or one of its keys was gone, although the holder had renewed in time. */
const isCutShort = (reason: unknown): boolean =>
  isRingraftError(reason, 'LEASE_OVER') && isRingraftError(reason.cause, 'LEASE_OVER');

/** Why the lock is no longer held. */
function holdEndOf({ signal }: HeldLock): HoldEnd {
  if (!signal.aborted) return 'unsaid';
  return isCutShort(signal.reason) ? 'cutShort' : 'over';
}
