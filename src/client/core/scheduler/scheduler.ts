/**
 * Decides when each call of a client is dispatched to its transport: after the earlier calls on its keys (`KeyQueues`),
 * and when there is capacity (`CallAdmission`). It owns a call's deadline until then, and its abort signal throughout.
 *
 * Invariants:
 * 1. A call that has timed out, was aborted, was closed or has lost its connection under `failFast` is never dispatched.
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
import {
  abortedError,
  accessesOf,
  type Call,
  type CallOwner,
  CallState,
  type CallTurn,
  InFlightList,
  waitingSweepIntervalMs,
} from '../../../protocol/calls/index.js';
import { disconnectedError, type FailFast } from '../fail-fast.js';
import { AbandonedWrites } from './abandoned-writes.js';
import { CallsByAbortSignal } from './aborts.js';
import { type AdmissionDeps, type AdmissionLane, bytesOf, CallAdmission } from './admission.js';
import { KeyQueues } from './key-queues.js';
import type { MixedBatchSupport } from './mixed-batches.js';
import { UncertainRequestTracker } from './repeated-writes.js';
import { StuckReadBypass } from './stale-reads.js';
import { UnsentWriteTracker } from './unsent-write-tracker.js';

const minInFlightToDeferTurns = 16;

/** A failed condition has changed nothing, but it has read the key. */
const isUnexecuted = (error: Error): boolean =>
  isRingraftError(error) && error.happened === 'no' && error.code !== 'CONFLICT';

export type SchedulerDeps = AdmissionDeps & {
  readonly random: Random;
  /** Random if absent. */
  readonly writer?: number;
  /** Whether a call that could start may wait for the end of the event loop's turn. */
  readonly gathersCalls?: boolean;
  /** Absent for a client without transactions. */
  readonly mixedBatches?: MixedBatchSupport;
  /** Called when calls have been refused because the cluster is too slow for them. */
  readonly onOverload?: () => void;
  /** Called for each call that ends in an error, except for the unordered ones that serve another call. */
  readonly onError?: (error: Error) => void;
  /** Must not throw, and must settle each call by its deadline. */
  readonly dispatch: (turn: CallTurn) => void;
};

export class CallScheduler implements CallOwner {
  private readonly writer: number;
  private sequence = 0;
  private readonly keyQueues: KeyQueues;
  private readonly admission: CallAdmission;
  private readonly abandonedWrites = new AbandonedWrites();
  readonly repeatedWrites = new UncertainRequestTracker();
  private readonly unsentWrites = new UnsentWriteTracker();
  private readonly signals = new CallsByAbortSignal((signal, calls) => this.abort(signal, calls));
  private readonly staleReads = new StuckReadBypass(
    (read, sinceMs) => this.keyQueues.isStuck(read, sinceMs),
    (copy) => this.submit(copy),
  );
  /** The calls that are not yet dispatched. Those of bulk groups are apart, because they have no deadline to check. */
  private readonly waiting = new InFlightList<Call>();
  private readonly waitingInBulk = new InFlightList<Call>();
  private failFast: FailFast | undefined;
  /** With `failFast`: the calls that a disconnect fails, oldest first. */
  private readonly interruptibleCalls = new Set<Call>();
  private sweepTimer: Timer | undefined;
  /** The call that `submit` is adding, and its lane once it is known that it need not wait. */
  private submittingCall: Call | undefined;
  private immediateLane: AdmissionLane | undefined;
  private isDispatching = false;
  private areTurnsDeferred = false;
  private isClosed = false;

  constructor(private readonly deps: SchedulerDeps) {
    const { random } = deps;
    this.writer = deps.writer ?? 2 ** 32 * randomBetween(random, 1, 2 ** 16 - 1) + random.nextU32();
    this.keyQueues = new KeyQueues(this.writer % 2 ** 30, this.abandonedWrites, (turn, hasWaitingSingleCall) =>
      this.onTurn(turn, hasWaitingSingleCall),
    );
    if (deps.mixedBatches) this.keyQueues.enableMixedBatches(deps.mixedBatches, deps.clock, () => this.run());
    this.admission = new CallAdmission(deps, () => this.run());
  }

  /** All counts are 0 when every call has ended. */
  get counts(): Readonly<Record<'keys' | 'waiting' | 'inFlight' | 'signals', number>> {
    const { keyQueues, waiting, waitingInBulk, admission, signals } = this;
    return {
      keys: keyQueues.size,
      waiting: waiting.size + waitingInBulk.size,
      inFlight: admission.inFlight,
      signals: signals.size,
    };
  }

  /** @internal */
  enableFailFast(failFast: FailFast): void {
    this.failFast = failFast;
    failFast.addListener(() => this.cancelAll([...this.interruptibleCalls], disconnectedError));
  }

  submit(call: Call): void {
    const { signal, idempotencyKey } = call;
    if (this.isClosed || signal?.aborted) {
      const error = signal?.aborted ? abortedError(signal, 'no') : new RingraftError('CLOSED', 'the client is closed');
      call.fail(this.repeatedWrites.withUncertainOutcome(idempotencyKey, error));
      return;
    }
    if (this.failFast !== undefined && !call.outlastsDisconnect) {
      if (this.failFast.isDisconnected) {
        this.refuseWhileDisconnected(this.failFast, call);
        return;
      }
      this.interruptibleCalls.add(call);
    }
    if (idempotencyKey !== undefined) this.repeatedWrites.add(idempotencyKey);
    call.owner = this;
    call.writer = this.writer;
    call.sequence = ++this.sequence;
    const nowMs = this.deps.clock.nowMs();
    if (call.bulkGroup === undefined) call.deadlineMs = nowMs + call.timeoutMs;
    else call.bulkGroup.submittedMs ??= nowMs;
    if (signal !== undefined) this.signals.add(signal, call);
    this.submittingCall = this.isDispatching ? undefined : call;
    this.keyQueues.add(call);
    const lane = this.immediateLane;
    this.submittingCall = undefined;
    this.immediateLane = undefined;
    if (call.state === CallState.Queued && call.mayBeStale) this.staleReads.add(call, nowMs);
    this.unsentWrites.add(call, lane === undefined);
    if (lane === undefined) this.waitingListOf(call).add(call);
    else {
      this.isDispatching = true;
      this.start(call, nowMs);
      this.dispatch(lane, call, call, nowMs);
      this.isDispatching = false;
    }
    this.run();
  }

  private refuseWhileDisconnected(failFast: FailFast, call: Call): void {
    failFast.refuse((error) => call.fail(this.repeatedWrites.withUncertainOutcome(call.idempotencyKey, error)));
  }

  errorOf(call: Call, error: Error): Error {
    return this.repeatedWrites.withUncertainOutcome(call.idempotencyKey, error, true);
  }

  onSettled(call: Call, error: Error | undefined): void {
    const { idempotencyKey } = call;
    if (error !== undefined && accessesOf(call).length > 0) this.deps.onError?.(error);
    if (idempotencyKey !== undefined) this.repeatedWrites.onSettled(idempotencyKey, error);
    if (call.state !== CallState.Dispatched) this.waitingListOf(call).remove(call);
    else if (call.mayApplyAgain || (isRingraftError(error) && error.happened === 'unknown'))
      this.abandonedWrites.add(call);
    else if (error === undefined && call.needsFence) this.abandonedWrites.onFenced(call);
    if (call.signal !== undefined) this.signals.remove(call.signal, call);
    if (this.failFast !== undefined) this.interruptibleCalls.delete(call);
    this.admission.release(call, error === undefined);
    if (error !== undefined && isUnexecuted(error)) this.keyQueues.onUnexecuted(call);
    this.keyQueues.remove(call);
    call.state = CallState.Settled;
    this.staleReads.onSettled(call);
    this.unsentWrites.onSettled(call);
    if (this.keyQueues.needsAdvance) this.deferTurnsIfBusy();
    this.run();
  }

  release(call: Call): void {
    this.keyQueues.remove(call);
    this.run();
  }

  resend(read: Call): void {
    const { isDispatching } = this;
    read.transportHandle = undefined;
    this.isDispatching = true;
    this.deps.dispatch(read);
    this.isDispatching = isDispatching;
    this.run();
  }

  hasSuccessor(call: Call): boolean {
    return this.keyQueues.hasSuccessor(call);
  }

  /** What to wait for before the connection is closed, if anything (see `UnsentWriteTracker`). */
  waitForUnsentWrites(isTransportBuffering = false): Promise<void> | undefined {
    return this.unsentWrites.waitUntilSettled(this.deps.clock, isTransportBuffering);
  }

  /** Fails the calls that wait. The transport fails those that it has. */
  close(): void {
    this.isClosed = true;
    this.failWaitingCalls(() => true);
    this.sweepTimer?.cancel();
  }

  /** Fails the selected calls with CLOSED, unless they are dispatched. */
  failWaitingCalls(isSelected: (call: Call) => boolean): void {
    const error = new RingraftError('CLOSED', 'the client was closed');
    this.failAll([...this.waiting.all, ...this.waitingInBulk.all].filter(isSelected), () => error);
  }

  private waitingListOf(call: Call): InFlightList<Call> {
    return call.bulkGroup === undefined ? this.waiting : this.waitingInBulk;
  }

  private onTurn(turn: CallTurn, hasWaitingSingleCall: boolean): void {
    const lane = this.admission.laneOf(turn, hasWaitingSingleCall);
    if (turn === this.submittingCall && this.admission.canDispatchNow(lane)) this.immediateLane = lane;
    else this.admission.enqueue(lane, turn);
  }

  private get isIdle(): boolean {
    return this.waiting.size + this.waitingInBulk.size === 0 && this.staleReads.isEmpty;
  }

  /**
   * Responses make a busy program issue new calls. A contended key waits for them until the end of this turn of the event
   * loop, because a call that just misses the key's batch waits a whole round trip.
   */
  private deferTurnsIfBusy(): void {
    if (this.areTurnsDeferred || !this.deps.gathersCalls || this.admission.inFlight < minInFlightToDeferTurns) return;
    this.areTurnsDeferred = true;
    this.deps.clock.defer(() => {
      this.areTurnsDeferred = false;
      this.run();
    });
  }

  /** Dispatches all that may be dispatched. */
  private run(): void {
    if (this.isDispatching || (this.isIdle && !this.keyQueues.needsAdvance && !this.admission.hasWaitingTurns)) return;
    this.isDispatching = true;
    do if (!this.areTurnsDeferred) this.keyQueues.startUnblockedTurns();
    while (this.admission.admitNext(this.admit));
    this.isDispatching = false;
    if (this.sweepTimer !== undefined || this.isClosed || this.isIdle) return;
    this.sweepTimer = this.deps.clock.after(waitingSweepIntervalMs, this.expireWaitingCalls);
  }

  private readonly admit = (lane: AdmissionLane, turn: CallTurn, nowMs: number): void => {
    if (!Array.isArray(turn)) {
      if (this.tryMarkDispatched(turn, nowMs)) this.dispatch(lane, turn, turn, nowMs);
      return;
    }
    const calls = turn.filter((call) => this.tryMarkDispatched(call, nowMs));
    const lastCall = calls.at(-1);
    if (lastCall !== undefined) this.dispatch(lane, calls.length === 1 ? lastCall : calls, lastCall, nowMs);
  };

  private tryMarkDispatched(call: Call, nowMs: number): boolean {
    if (call.state !== CallState.Ready) return false;
    // An earlier listener of the signal may be what has freed the capacity.
    if (call.signal?.aborted) call.fail(abortedError(call.signal, 'no'));
    else if (nowMs >= call.deadlineMs) call.fail(this.timeoutError(call));
    if (call.isSettled) return false;
    this.waitingListOf(call).remove(call);
    this.start(call, nowMs);
    return true;
  }

  private start(call: Call, nowMs: number): void {
    call.state = CallState.Dispatched;
    call.admittedMs = nowMs;
    call.needsFence = this.abandonedWrites.hasAbandonedWriteOnKeys(call);
    if (call.bulkGroup !== undefined) call.deadlineMs = nowMs + call.timeoutMs;
  }

  private dispatch(lane: AdmissionLane, turn: CallTurn, lastCall: Call, nowMs: number): void {
    const bytes = bytesOf(turn);
    this.admission.occupySlot(lane, lastCall);
    this.deps.dispatch(turn);
    if (!lastCall.isSettled) lane.pool.linkWindow.add(bytes, nowMs);
  }

  private readonly expireWaitingCalls = (): void => {
    const nowMs = this.deps.clock.nowMs();
    this.sweepTimer = undefined;
    this.admission.freeStalledSlots(nowMs);
    const expiredCalls = this.waiting.all.filter((call) => nowMs >= call.deadlineMs);
    this.failAll(expiredCalls, (call) => this.timeoutError(call));
    this.refuse(this.admission.takeRefusedCalls(nowMs));
    this.staleReads.bypassStuckReads(nowMs);
  };

  private refuse(calls: readonly Call[]): void {
    if (calls.length === 0) return;
    const reason = 'the call was not sent: this client makes calls faster than the cluster completes them';
    const error = new RingraftError('BUSY', reason);
    this.failAll(calls, () => error);
    if (!this.admission.isHeldBackBySmallLimit) this.deps.onOverload?.();
  }

  private timeoutError({ timeoutMs, state }: Call): RingraftError {
    const timeText = `${Math.round(timeoutMs)} ms`;
    if (!this.deps.isConnected()) return new RingraftError('UNREACHABLE', `not connected to NATS for ${timeText}`);
    const cause = state === CallState.Queued ? 'an earlier call on its key' : 'other calls';
    return new RingraftError(
      'TIMEOUT',
      `the call timed out before it was sent: it waited ${timeText} for ${cause}; reduce concurrency or raise the timeout`,
    );
  }

  private abort(signal: AbortSignal, calls: readonly Call[]): void {
    this.cancelAll(calls, (happened) => abortedError(signal, happened));
  }

  /** Withdraws the calls from the transport, and fails each with what may have become of it. */
  private cancelAll(calls: readonly Call[], errorOf: (happened: Happened) => RingraftError): void {
    const errors: Partial<Record<Happened, RingraftError>> = {};
    // The latest call goes first, so that cancelling one call of a batch cannot make the transport send the next.
    this.failAll(calls.toReversed(), (call) => {
      const happened = call.transportHandle?.cancel() ?? 'no';
      errors[happened] ??= errorOf(happened);
      return errors[happened];
    });
  }

  /** Dispatches nothing until all of the calls have failed. */
  private failAll(calls: readonly Call[], errorOf: (call: Call) => RingraftError): void {
    const { isDispatching } = this;
    this.isDispatching = true;
    for (const call of calls) if (!call.isSettled) call.fail(errorOf(call));
    this.isDispatching = isDispatching;
    this.run();
  }
}
