/**
 * Decides when each call of a client is dispatched to its transport: after the earlier calls on its keys (`KeyQueues`),
 * and when there is capacity (`Admission`). It owns a call's deadline until then, and its abort signal throughout.
 *
 * Invariants:
 * 1. A call that has timed out, was aborted or was closed is never dispatched.
 * 2. After a write has ended with `happened: 'unknown'`, writes of its keys have `needsFence` until one succeeds.
 * 3. `dispatch` is never re-entered, but it may be called while the transport settles another call.
 * 4. A timer runs only while calls wait.
 */
import {
  type Happened,
  isRingraftError,
  type Random,
  RingraftError,
  randomBetween,
  type Timer,
} from '../../../base/index.js';
import { LiveList } from '../live-list.js';
import { waitingSweepIntervalMs } from '../retry-policy.js';
import { AbandonedWrites } from './abandoned-writes.js';
import { abortedError, SignalListeners } from './aborts.js';
import { Admission, type AdmissionDeps, bytesOf, type Lane } from './admission.js';
import { type Call, type CallOwner, CallState, type Turn } from './call.js';
import { HeldWrites } from './held-writes.js';
import { KeyQueues } from './key-queues.js';
import { RepeatedWrites } from './repeated-writes.js';
import { StaleReads } from './stale-reads.js';

const minGatheringCalls = 16;

/** A failed condition has changed nothing, but it has read the key. */
const isUnexecuted = (error: Error): boolean =>
  isRingraftError(error) && error.happened === 'no' && error.code !== 'CONFLICT';

export type SchedulerDeps = AdmissionDeps & {
  readonly random: Random;
  /** Random if absent. */
  readonly writer?: number;
  /** Whether a call that could start may wait for the end of the event loop's turn. */
  readonly gathersCalls?: boolean;
  /** Must not throw, and must settle each call by its deadline. */
  readonly dispatch: (turn: Turn) => void;
};

export class CallScheduler implements CallOwner {
  private readonly writer: number;
  private sequence = 0;
  private readonly keys: KeyQueues;
  private readonly admission: Admission;
  private readonly abandoned = new AbandonedWrites();
  readonly repeats = new RepeatedWrites();
  private readonly heldWrites = new HeldWrites();
  private readonly signals = new SignalListeners((signal, calls) => this.abort(signal, calls));
  private readonly staleReads = new StaleReads(
    (read, sinceMs) => this.keys.isStuck(read, sinceMs),
    (copy) => this.submit(copy),
  );
  /** The calls that are not yet dispatched. Those of bulk groups are apart, because they have no deadline to check. */
  private readonly waiting = new LiveList<Call>();
  private readonly waitingInBulk = new LiveList<Call>();
  private timer: Timer | undefined;
  /** The call that `submit` is adding, and its lane once it is known that it need not wait. */
  private submitted: Call | undefined;
  private freeLane: Lane | undefined;
  private isBusy = false;
  private isGathering = false;
  private isClosed = false;

  constructor(private readonly deps: SchedulerDeps) {
    const { random } = deps;
    this.writer = deps.writer ?? 2 ** 32 * randomBetween(random, 1, 2 ** 16 - 1) + random.nextU32();
    this.keys = new KeyQueues(this.writer % 2 ** 30, this.abandoned, (turn, isAwaited) => this.onTurn(turn, isAwaited));
    this.admission = new Admission(deps, () => this.run());
  }

  /** All counts are 0 when every call has ended. */
  get counts(): Readonly<Record<'keys' | 'waiting' | 'inFlight' | 'signals', number>> {
    const { keys, waiting, waitingInBulk, admission, signals } = this;
    return {
      keys: keys.size,
      waiting: waiting.size + waitingInBulk.size,
      inFlight: admission.inFlight,
      signals: signals.size,
    };
  }

  submit(call: Call): void {
    const { signal, requestName } = call;
    if (this.isClosed || signal?.aborted) {
      const error = signal?.aborted ? abortedError(signal, 'no') : new RingraftError('CLOSED', 'the client is closed');
      call.fail(this.repeats.errorOf(requestName, error));
      return;
    }
    if (requestName !== undefined) this.repeats.add(requestName);
    call.owner = this;
    call.writer = this.writer;
    call.sequence = ++this.sequence;
    const nowMs = this.deps.clock.nowMs();
    if (call.bulk === undefined) call.deadlineMs = nowMs + call.timeoutMs;
    else call.bulk.submittedMs ??= nowMs;
    if (signal !== undefined) this.signals.add(signal, call);
    this.submitted = this.isBusy ? undefined : call;
    this.keys.add(call);
    const lane = this.freeLane;
    this.submitted = undefined;
    this.freeLane = undefined;
    if (call.state === CallState.Queued && call.mayBeStale) this.staleReads.add(call, nowMs);
    this.heldWrites.add(call, lane === undefined);
    if (lane === undefined) this.listOf(call).add(call);
    else {
      this.isBusy = true;
      this.start(call, nowMs);
      this.dispatch(lane, call, call, nowMs);
      this.isBusy = false;
    }
    this.run();
  }

  errorOf(call: Call, error: Error): Error {
    return this.repeats.errorOf(call.requestName, error, true);
  }

  onSettled(call: Call, error: Error | undefined): void {
    const { requestName } = call;
    if (requestName !== undefined) this.repeats.onSettled(requestName, error);
    if (call.state !== CallState.Dispatched) this.listOf(call).remove(call);
    else if (call.mayRecur || (isRingraftError(error) && error.happened === 'unknown')) this.abandoned.add(call);
    else if (error === undefined && call.needsFence) this.abandoned.onFenced(call);
    if (call.signal !== undefined) this.signals.remove(call.signal, call);
    this.admission.release(call, error === undefined);
    if (error !== undefined && isUnexecuted(error)) this.keys.onUnexecuted(call);
    this.keys.remove(call);
    call.state = CallState.Settled;
    this.staleReads.onSettled(call);
    this.heldWrites.onSettled(call);
    if (this.keys.needsAdvance) this.gatherIfBusy();
    this.run();
  }

  release(call: Call): void {
    this.keys.remove(call);
    this.run();
  }

  resend(read: Call): void {
    const { isBusy } = this;
    read.attempt = undefined;
    this.isBusy = true;
    this.deps.dispatch(read);
    this.isBusy = isBusy;
    this.run();
  }

  hasSuccessor(call: Call): boolean {
    return this.keys.hasSuccessor(call);
  }

  /** What to wait for before the connection is closed, if anything (see `HeldWrites`). */
  finishWrites(isTransportHolding = false): Promise<void> | undefined {
    return this.heldWrites.untilEnded(this.deps.clock, isTransportHolding);
  }

  /** Fails the calls that wait. The transport fails those that it has. */
  close(): void {
    this.isClosed = true;
    this.closeWaiting(() => true);
    this.timer?.cancel();
  }

  /** Fails the selected calls with CLOSED, unless they are dispatched. */
  closeWaiting(isSelected: (call: Call) => boolean): void {
    const error = new RingraftError('CLOSED', 'the client was closed');
    this.failAll([...this.waiting.all, ...this.waitingInBulk.all].filter(isSelected), () => error);
  }

  private listOf(call: Call): LiveList<Call> {
    return call.bulk === undefined ? this.waiting : this.waitingInBulk;
  }

  private onTurn(turn: Turn, isAwaited: boolean): void {
    const lane = this.admission.laneOf(turn, isAwaited);
    if (turn === this.submitted && this.admission.isFree(lane)) this.freeLane = lane;
    else this.admission.enqueue(lane, turn);
  }

  private get isIdle(): boolean {
    return this.waiting.size + this.waitingInBulk.size === 0 && this.staleReads.isEmpty;
  }

  /**
   * Responses make a busy program issue new calls. A contended key waits for them until the end of this turn of the event
   * loop, because a call that just misses the key's batch waits a whole round trip.
   */
  private gatherIfBusy(): void {
    if (this.isGathering || !this.deps.gathersCalls || this.admission.inFlight < minGatheringCalls) return;
    this.isGathering = true;
    this.deps.clock.defer(() => {
      this.isGathering = false;
      this.run();
    });
  }

  /** Dispatches all that may be dispatched. */
  private run(): void {
    if (this.isBusy || (this.isIdle && !this.keys.needsAdvance && !this.admission.hasTurns)) return;
    this.isBusy = true;
    do if (!this.isGathering) this.keys.advance();
    while (this.admission.admitNext(this.admit));
    this.isBusy = false;
    if (this.timer !== undefined || this.isClosed || this.isIdle) return;
    this.timer = this.deps.clock.after(waitingSweepIntervalMs, this.sweep);
  }

  private readonly admit = (lane: Lane, turn: Turn): void => {
    const nowMs = this.deps.clock.nowMs();
    if (!Array.isArray(turn)) {
      if (this.startIfLive(turn, nowMs)) this.dispatch(lane, turn, turn, nowMs);
      return;
    }
    const calls = turn.filter((call) => this.startIfLive(call, nowMs));
    const last = calls.at(-1);
    if (last !== undefined) this.dispatch(lane, calls.length === 1 ? last : calls, last, nowMs);
  };

  private startIfLive(call: Call, nowMs: number): boolean {
    if (call.state !== CallState.Ready) return false;
    // An earlier listener of the signal may be what has freed the capacity.
    if (call.signal?.aborted) call.fail(abortedError(call.signal, 'no'));
    else if (nowMs >= call.deadlineMs) call.fail(this.timeoutError(call));
    if (call.isSettled) return false;
    this.listOf(call).remove(call);
    this.start(call, nowMs);
    return true;
  }

  private start(call: Call, nowMs: number): void {
    call.state = CallState.Dispatched;
    call.admittedMs = nowMs;
    call.needsFence = this.abandoned.precedes(call);
    if (call.bulk !== undefined) call.deadlineMs = nowMs + call.timeoutMs;
  }

  private dispatch(lane: Lane, turn: Turn, last: Call, nowMs: number): void {
    const bytes = bytesOf(turn);
    this.admission.occupy(lane, last);
    this.deps.dispatch(turn);
    if (!last.isSettled) lane.pool.link.add(bytes, nowMs);
  }

  private readonly sweep = (): void => {
    const nowMs = this.deps.clock.nowMs();
    this.timer = undefined;
    this.admission.sweep(nowMs);
    const expired = this.waiting.all.filter((call) => nowMs >= call.deadlineMs);
    this.failAll(expired, (call) => this.timeoutError(call));
    this.staleReads.sweep(nowMs);
  };

  private timeoutError({ timeoutMs, state }: Call): RingraftError {
    const time = `${Math.round(timeoutMs)} ms`;
    if (!this.deps.isConnected()) return new RingraftError('UNREACHABLE', `not connected to NATS for ${time}`);
    const cause = state === CallState.Queued ? 'an earlier call on its key' : 'other calls';
    return new RingraftError(
      'TIMEOUT',
      `the call timed out before it was sent: it waited ${time} for ${cause}; reduce concurrency or raise the timeout`,
    );
  }

  private abort(signal: AbortSignal, calls: readonly Call[]): void {
    const errors: Partial<Record<Happened, RingraftError>> = {};
    // The latest call goes first, so that cancelling one call of a batch cannot make the transport send the next.
    this.failAll(calls.toReversed(), (call) => {
      const happened = call.attempt?.cancel() ?? 'no';
      errors[happened] ??= abortedError(signal, happened);
      return errors[happened];
    });
  }

  /** Dispatches nothing until all of the calls have failed. */
  private failAll(calls: readonly Call[], errorOf: (call: Call) => RingraftError): void {
    const { isBusy } = this;
    this.isBusy = true;
    for (const call of calls) if (!call.isSettled) call.fail(errorOf(call));
    this.isBusy = isBusy;
    this.run();
  }
}
