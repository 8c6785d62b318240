/**
 * Lets a store's `update` and `transact` calls on one key take turns, because of those that read the same revision only
 * one can write.
 *
 * Invariants:
 * 1. Turns only save attempts. The condition of the commit keeps a call correct, so a turn may end at any time.
 * 2. A call gets all its keys at once, and waits only for holders and for older calls. So there is no deadlock.
 * 3. A call that waits behind another reserves no other key, so a hot key does not delay the keys that are used with it.
 * 4. The program's function holds a turn only briefly, since it may hang or wait for another call on the key. So does a
 *    transaction that keeps losing, since the calls behind it may not need the key on which it loses.
 * 5. Calls that write nothing do not conflict. While turns are refused or overrun, each admits two waiters, so that a
 *    long queue does not cost a round trip or a hanging function for each.
 */
import {
  bytesToMapKey,
  type Clock,
  hasCode,
  highest,
  isRingraftError,
  pause,
  type Random,
  unavailableCodes,
} from '../../base/index.js';
import { type CallDeadline, contentionBackoff } from '../../protocol/calls/index.js';
import { unlessAborted } from './aborting.js';

/** However long its queue keeps moving, a call with the default timeout ends after this time. */
const maxExtendedCallMs = 30_000;
/** The step of the backoff in the second half of a call's time. */
const urgentBackoffStep = 2;
/** Beyond this step the pauses no longer grow. */
const maxBackoffStep = 6;
/** A few slow attempts, as during a failover, say nothing about the next one. */
const minAttemptSamples = 3;

/** Readers share a turn. */
type TurnMode = 'read' | 'write';

export type BucketAndKey = { readonly bucket: string; readonly key: Buffer };
export type KeyClaim = BucketAndKey & { readonly field?: string | Uint8Array | undefined; readonly mode: TurnMode };

/**
 * How a turn has ended. `overrun`: the function took too long. `abandoned`: the cluster did not respond, or the call was
 * aborted or keeps losing. More holders would then only add to the load.
 */
type TurnOutcome = 'written' | 'read' | 'refused' | 'overrun' | 'abandoned';

export type KeyTurnDeps = {
  /** The calls of one client share its queues. */
  readonly client: object;
  readonly clock: Clock;
  readonly random: Random;
  readonly deadline: CallDeadline;
  /** Whether the program has set no timeout. The default one starts anew whenever the call's queue moves. */
  readonly hasDefaultTimeout: boolean;
};

class TurnQueue {
  readonly holders = new Set<KeyTurn>();
  /** Oldest first. */
  readonly waiters: KeyTurn[] = [];
  /** The mode of all holders. */
  mode: TurnMode = 'write';
  maxWriters = 1;
  hasLastTurnFailed = false;
  writeCount = 0;
  /** Rises with each conflict and falls with each write, so that a holder begins with the backoff that the last one needed. */
  backoffStep = 0;
  /** When a holder's attempt last succeeded or lost to another write. */
  movedAtMs = Number.NEGATIVE_INFINITY;
  /** The shortest attempt that has written. */
  minAttemptMs: number | undefined;

  constructor(readonly name: string) {}

  hasRoomFor(mode: TurnMode): boolean {
    if (this.holders.size === 0) return true;
    if (mode !== this.mode) return false;
    return mode === 'read' || this.holders.size < this.maxWriters;
  }
}

const queuesByClient = new WeakMap<object, Map<string, TurnQueue>>();
let turnCount = 0;

const nameOf = ({ bucket, key, field }: KeyClaim): string =>
  `${bucket} ${field === undefined ? '' : Buffer.from(field).toString('hex')} ${bytesToMapKey(key)}`;

/** The place of one call in the queues of its keys. The call keeps its age through all its turns, and must call `end`. */
export class KeyTurn {
  /** Whether an earlier holder has written one of the keys during the latest wait. */
  hasMissedWrite = false;
  /** The key of the latest wait, and whether its queue was still moving at the end. */
  latestWait: { readonly claim: KeyClaim; readonly isMoving: boolean } | undefined;
  private readonly queues: Map<string, TurnQueue>;
  private readonly latestEndMs: number;
  /** Drawn at the first `take`. */
  private ticket = 0;
  private claims = new Map<string, KeyClaim>();
  private heldQueues: readonly TurnQueue[] = [];
  /** The queues in which the call waits, each with its `writeCount` on arrival. */
  private readonly joinedQueues = new Map<TurnQueue, number>();
  private conflictCount = 0;
  private waitStartedMs = 0;
  /** Undefined if the attempt has begun before the turn. */
  private attemptStartedMs: number | undefined;
  private wake: (() => void) | undefined;

  constructor(private readonly deps: KeyTurnDeps) {
    this.queues = queuesByClient.get(deps.client) ?? new Map();
    queuesByClient.set(deps.client, this.queues);
    this.latestEndMs = deps.clock.nowMs() + maxExtendedCallMs;
  }

  /**
   * Exchanges the keys that the call holds for these. Returns undefined if the turn begins at once. Otherwise the promise
   * rejects as `CallDeadline.waitFor` does.
   */
  take(claims: readonly KeyClaim[]): Promise<void> | undefined {
    this.ticket ||= ++turnCount;
    this.hasMissedWrite = false;
    this.latestWait = undefined;
    this.claims = new Map(claims.map((claim) => [nameOf(claim), claim]));
    const changedQueues = this.release();
    // A holder passes the waiters, who would otherwise invalidate what it has just read.
    if (changedQueues.length > 0 && this.fullQueues().length === 0) this.hold();
    else {
      this.waitStartedMs = this.deps.clock.nowMs();
      this.advance(changedQueues);
    }
    this.admitWaiters(changedQueues);
    return this.joinedQueues.size === 0 ? undefined : this.wait();
  }

  /** Waits for the result of the program's function, and ends the turn if that takes longer than `maxMs`. */
  endIfSlow<T>(result: Promise<T>, maxMs: number): Promise<T> {
    if (this.heldQueues.length === 0) return result;
    const timer = this.deps.clock.after(maxMs, () => this.end('overrun'));
    return result.finally(() => timer.cancel());
  }

  /**
   * Pauses after the call has lost to a write that needed no turn, such as another store's. The call keeps its turn.
   * Returns undefined if there is no time for another attempt.
   */
  backOff(): Promise<void> | undefined {
    const { clock, random, deadline } = this.deps;
    const retries = this.conflictCount++;
    const step = highest(
      this.heldQueues.map(({ backoffStep }) => backoffStep),
      retries,
    );
    for (const queue of this.heldQueues) {
      queue.movedAtMs = clock.nowMs();
      queue.backoffStep = Math.min(step + 1, maxBackoffStep);
    }
    if (!deadline.hasTimeFor(contentionBackoff.delayMs(retries))) return undefined;
    // The store that has won makes no pause, so long pauses would let it starve this one.
    const isUrgent = !deadline.hasTimeFor(deadline.timeoutMs / 2 + contentionBackoff.delayMs(step));
    const pauseMs = contentionBackoff.fullJitterMs(random, isUrgent ? Math.min(step, urgentBackoffStep) : step);
    this.attemptStartedMs = clock.nowMs() + pauseMs;
    return unlessAborted(deadline.signal, 'no', () => pause(clock, pauseMs));
  }

  /** Ends the turn or the wait, if there is one. */
  end(outcome: TurnOutcome): void {
    const nowMs = this.deps.clock.nowMs();
    for (const queue of this.heldQueues) {
      const hasFailed = outcome === 'refused' || outcome === 'overrun';
      queue.maxWriters = hasFailed && queue.hasLastTurnFailed ? queue.holders.size + 1 : 1;
      queue.hasLastTurnFailed = hasFailed;
      if (outcome !== 'abandoned' && outcome !== 'overrun') queue.movedAtMs = nowMs;
      if (outcome !== 'written' || queue.mode === 'read') continue;
      queue.writeCount++;
      queue.backoffStep = Math.max(0, queue.backoffStep - 1);
      if (this.attemptStartedMs !== undefined)
        queue.minAttemptMs = Math.min(queue.minAttemptMs ?? Number.POSITIVE_INFINITY, nowMs - this.attemptStartedMs);
    }
    const changedQueues = this.release();
    this.leaveQueues(changedQueues);
    this.admitWaiters(changedQueues);
  }

  endWithError(error: unknown): void {
    this.end(hasCode(error, unavailableCodes, 'CLOSED') ? 'abandoned' : 'refused');
  }

  admitAllWaiters(): void {
    for (const queue of this.heldQueues) queue.maxWriters = Number.POSITIVE_INFINITY;
    this.admitWaiters([...this.heldQueues]);
  }

  private async wait(): Promise<void> {
    const { deadline } = this.deps;
    const admitted = new Promise<void>((resolve) => {
      this.wake = resolve;
    });
    for (;;) {
      const { deadlineMs } = deadline;
      try {
        return await deadline.waitFor(admitted, 'behind earlier calls of this store on its key');
      } catch (error) {
        for (const queue of this.joinedQueues.keys()) this.observe(queue);
        if (!isRingraftError(error, 'TIMEOUT') || deadline.deadlineMs === deadlineMs) throw error;
      }
    }
  }

  /** Takes note of what has happened in a queue while the call waited in it. */
  private observe(queue: TurnQueue): void {
    const { clock, deadline, hasDefaultTimeout } = this.deps;
    const hasMoved = queue.movedAtMs >= this.waitStartedMs;
    const isMoving = hasMoved && clock.nowMs() - queue.movedAtMs < deadline.timeoutMs / 2;
    this.hasMissedWrite ||= queue.writeCount !== this.joinedQueues.get(queue);
    this.latestWait = { claim: this.claims.get(queue.name) as KeyClaim, isMoving };
    if (hasMoved && hasDefaultTimeout)
      deadline.restartAt(Math.min(queue.movedAtMs, this.latestEndMs - deadline.timeoutMs));
  }

  private get claimedQueues(): TurnQueue[] {
    return [...this.claims.keys()].flatMap((name) => this.queues.get(name) ?? []);
  }

  private fullQueues(): TurnQueue[] {
    return this.claimedQueues.filter((queue) => !queue.hasRoomFor((this.claims.get(queue.name) as KeyClaim).mode));
  }

  /** Begins the turn if it can, and otherwise waits where it must. Adds the queues that it leaves to `changedQueues`. */
  private advance(changedQueues: TurnQueue[]): void {
    const blockedQueue = this.claimedQueues.find(({ waiters: [first] }) => first && first.ticket < this.ticket);
    if (blockedQueue !== undefined) {
      this.leaveQueues(changedQueues);
      this.join(blockedQueue);
      return;
    }
    const fullQueues = this.fullQueues();
    for (const queue of fullQueues) this.join(queue);
    if (fullQueues.length > 0) return;
    const waitedQueues = [...this.joinedQueues.keys()];
    this.leaveQueues(changedQueues);
    // Under lasting overload the oldest call is always about to time out. If it got the turn, no call would ever finish.
    const isTooLate = ({ writeCount, minAttemptMs = 0, waiters }: TurnQueue): boolean =>
      writeCount >= minAttemptSamples && !this.deps.deadline.hasTimeFor((waiters.length > 0 ? 2 : 1) * minAttemptMs);
    if (waitedQueues.some(isTooLate)) return;
    // A transaction that need not wait has read before its turn, so its turn is shorter than a waiter's attempt.
    this.attemptStartedMs = waitedQueues.length > 0 ? this.deps.clock.nowMs() : undefined;
    this.hold();
    this.wake?.();
  }

  private hold(): void {
    this.heldQueues = Array.from(this.claims, ([name, { mode }]) => {
      const queue = this.queues.get(name) ?? new TurnQueue(name);
      this.queues.set(name, queue);
      queue.mode = mode;
      queue.holders.add(this);
      return queue;
    });
  }

  /** Returns the queues that the call has held. */
  private release(): TurnQueue[] {
    const queues = [...this.heldQueues];
    for (const { holders } of queues) holders.delete(this);
    this.heldQueues = [];
    return queues;
  }

  private join(queue: TurnQueue): void {
    if (this.joinedQueues.has(queue)) return;
    this.joinedQueues.set(queue, queue.writeCount);
    queue.waiters.splice(queue.waiters.findLastIndex(({ ticket }) => ticket < this.ticket) + 1, 0, this);
  }

  private leaveQueues(changedQueues: TurnQueue[]): void {
    for (const queue of this.joinedQueues.keys()) {
      this.observe(queue);
      queue.waiters.splice(queue.waiters.indexOf(this), 1);
      changedQueues.push(queue);
    }
    this.joinedQueues.clear();
  }

  private admitWaiters(changedQueues: TurnQueue[]): void {
    for (let queue = changedQueues.pop(); queue !== undefined; queue = changedQueues.pop()) {
      const { name, holders, waiters } = queue;
      waiters[0]?.advance(changedQueues);
      if (holders.size + waiters.length === 0 && this.queues.get(name) === queue) this.queues.delete(name);
    }
  }
}
