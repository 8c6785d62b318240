/**
 * Runs the calls of one key's batch in order. It works in rounds: a round is a chain of operations in one message,
 * consecutive reads, or a single call that needs more than one operation. Where no log enforces the order,
 * `BestEffortOrder` chooses the rounds.
 *
 * Invariants:
 * 1. A round begins when the one before has ended. Only a delayed leaderless call lets the rest go ahead.
 * 2. A write that was given up is fenced before a later write is sent on its own.
 * 3. A call is taken out of a chain, and built again, only if no copy of its operation can have taken effect.
 * 4. No call follows a read of an application's session whose result the shard has not remembered. Another copy of the
 *    request would read after that call.
 */
import {
  type Clock,
  type Happened,
  isRingraftError,
  lowest,
  RingraftError,
  type Timer,
  takeWhile,
} from '../base/index.js';
import { isBucketGone, type KeyCall } from '../protocol/calls/index.js';
import {
  digestOfValue,
  type MapBucket,
  maxSessionReadBytes,
  OperationKind,
  type OperationResult,
  OrderRefusal,
} from '../protocol/wire/index.js';
import { BestEffortOrder, isWrite } from './best-effort-order.js';
import type { MapWaits } from './cluster-map/map-waits.js';
import { hasOrder, type KeyCalls, turnIntoLoggedRead } from './key-calls.js';
import { OperationChain } from './pipeline/operation-chain.js';
import type { OperationPipeline } from './pipeline/operation-pipeline.js';
import type { PendingOperation } from './pipeline/pending-operation.js';
import { RoutedCall } from './routed-call.js';
import { isUniqueCheckMissing } from './unique/writes.js';

/** More reads than this after the last write get a round of their own, because a shard keeps each logged result. */
const maxLoggedTrailingReads = 16;
/** Limits what a shard has to hash for the gets of one chain (see `ExpectedValue`). */
const maxExpectedValueBytes = 1024 * 1024;

const stoppedError = new RingraftError(
  'BUSY',
  'the batch stopped at an earlier read of this key; send the operation again',
);

export type KeyBatchDeps = {
  readonly clock: Clock;
  readonly keyCalls: KeyCalls;
  readonly mapWaits: MapWaits;
  readonly pipeline: OperationPipeline;
};

/** The value of a put, which the gets behind it in a chain expect to find, so that the shard need not remember it. */
type ExpectedValue = { readonly value: Buffer; readonly digest: Buffer };

/** Copies the value, because a borrowed one may change once its put has ended. */
const expectedValueAfter = ({ method, value }: KeyCall, sendsReadsThroughLog: boolean): ExpectedValue | undefined =>
  method.kind === OperationKind.Put && (!sendsReadsThroughLog || value.length > maxSessionReadBytes)
    ? { value: Buffer.from(value), digest: digestOfValue(value) }
    : undefined;

class KeyBatchCall extends RoutedCall {
  state: 'waiting' | 'chained' | 'alone' | 'ended' = 'waiting';
  /** A refusal in a chain, which `KeyCalls` handles when it is this call's turn. */
  refusal: RingraftError | undefined = undefined;
  /** Applies only while it is chained. */
  expectedValue: ExpectedValue | undefined = undefined;

  constructor(
    private readonly batch: DirectKeyBatch,
    keyCalls: KeyCalls,
    call: KeyCall,
  ) {
    super(keyCalls, call);
  }

  override succeed(pending: PendingOperation, result: OperationResult): void {
    if (this.call.session !== undefined) super.succeed(pending, result);
    else if (result.code === OrderRefusal.ReadTooLarge) this.batch.onReadTooLarge(this);
    else if (this.expectedValue === undefined || this.state !== 'chained' || !result.found) this.resolve(result);
    else this.resolve({ ...result, value: Buffer.from(this.expectedValue.value) });
  }

  override fail(pending: PendingOperation, error: RingraftError): void {
    if (this.state === 'chained' && (isUniqueCheckMissing(error) || isBucketGone(error)))
      this.batch.onRefusal(this, error);
    else super.fail(pending, error);
  }

  override onDelay(): void {
    this.batch.giveUpOrder();
  }

  override resolve(result: OperationResult): void {
    this.end('no');
    super.resolve(result);
  }

  override reject(error: Error): void {
    const { isWrite, session, options } = this.call;
    // Another node may have a copy of a call with a request id or a session, and a transient refusal is not recorded.
    const mayHaveCopy = session !== undefined || (isWrite && options.requestId !== undefined);
    const isOutcomeUnknown =
      isRingraftError(error) && (error.happened === 'unknown' || (mayHaveCopy && error.mayRetry));
    if (!isWrite && session !== undefined && isRingraftError(error)) this.batch.stopAfter(this, error);
    this.end(isOutcomeUnknown ? 'unknown' : 'no');
    super.reject(error);
  }

  override cancel(): Happened {
    const happened = super.cancel();
    this.end(happened);
    return happened;
  }

  /** The `needsFence` of an ended call passes to the next write. */
  private end(happened: Happened): void {
    if (happened === 'unknown') this.needsFence = true;
    this.batch.setState(this, 'ended');
  }
}

const isRunning = ({ state }: KeyBatchCall): boolean => state === 'chained' || state === 'alone';

const canReadThroughLog = ({ method: { kind }, options }: KeyCall): boolean =>
  (kind === OperationKind.Get || kind === OperationKind.Exists) && options.revision === undefined;

export class DirectKeyBatch {
  /** The calls that had not ended when the round began. */
  private batchCalls: KeyBatchCall[];
  private runningCount = 0;
  private isRoundScheduled = false;
  private sendsReadsThroughLog = true;
  private isOrdered = true;
  /** Shrinks when a chain breaks, so that a batch of writes that all break it is not sent again and again. */
  private maxChainLength = Number.POSITIVE_INFINITY;
  private timer: Timer | undefined;
  private readonly bestEffortOrder: BestEffortOrder<KeyBatchCall>;

  constructor(
    private readonly deps: KeyBatchDeps,
    calls: readonly KeyCall[],
  ) {
    this.bestEffortOrder = new BestEffortOrder(deps.clock, this);
    this.batchCalls = calls.map((call) => new KeyBatchCall(this, deps.keyCalls, call));
    // One fence serves consecutive writes that need one.
    let isFenced = false;
    for (const member of this.batchCalls) {
      member.needsFence &&= !isFenced;
      if (member.call.isWrite) isFenced = member.call.needsFence;
    }
  }

  startRound(): void {
    this.expireWaiting();
    this.dropEnded();
    const { batchCalls } = this;
    const [firstMember] = batchCalls;
    if (firstMember !== undefined) {
      const bucket = this.deps.mapWaits.cachedBucketFor(firstMember.call);
      if (bucket === undefined || firstMember.refusal !== undefined) this.startAlone(firstMember);
      else if (bucket.merging === undefined && hasOrder(firstMember.call)) this.startLinkedRound(firstMember, bucket);
      else this.bestEffortOrder.startRound(batchCalls, bucket);
    }
    this.scheduleDeadlineCheck();
  }

  setState(member: KeyBatchCall, state: KeyBatchCall['state']): void {
    if (isRunning(member)) this.runningCount--;
    member.state = state;
    if (isRunning(member)) this.runningCount++;
    if (this.runningCount > 0 || this.isRoundScheduled) return;
    this.isRoundScheduled = true;
    // The pipeline, or the abort of a signal, may be about to end further calls.
    void Promise.resolve().then(() => {
      this.isRoundScheduled = false;
      if (this.runningCount === 0) this.startRound();
    });
  }

  onReadTooLarge(member: KeyBatchCall): void {
    this.sendsReadsThroughLog = false;
    this.withdrawLaterMembers(member);
    this.setState(member, 'waiting');
    this.scheduleDeadlineCheck();
  }

  onRefusal(member: KeyBatchCall, refusal: RingraftError): void {
    member.refusal = refusal;
    if (isUniqueCheckMissing(refusal) && member.pending?.chain?.isLinked) this.withdrawLaterMembers(member);
    this.setState(member, 'waiting');
    if (this.timer === undefined || isUniqueCheckMissing(refusal)) this.scheduleDeadlineCheck();
  }

  /** Keeps invariant 4. A read that is invalid, or whose bucket is gone, has no result in any copy. */
  stopAfter(read: KeyBatchCall, { code, message, mayRetry }: RingraftError): void {
    if (code !== 'TOO_LARGE' && code !== 'SESSION_EXPIRED' && !mayRetry) return;
    for (const member of this.batchCalls.slice(this.batchCalls.indexOf(read) + 1).reverse()) {
      if (member.state === 'ended') continue;
      const happened = member.cancel();
      member.call.fail(code === 'TOO_LARGE' ? stoppedError : new RingraftError(code, message, { happened }));
    }
  }

  giveUpOrder(): void {
    if (!this.isOrdered) return;
    this.isOrdered = false;
    for (const member of this.batchCalls) if (member.state === 'waiting') this.startAlone(member);
    for (const { call } of this.batchCalls) call.release();
  }

  /** No copy of the member counts as decided, so the shard refuses every copy of the followers. */
  private withdrawLaterMembers(member: KeyBatchCall): void {
    const index = this.batchCalls.indexOf(member);
    this.maxChainLength = index + 1;
    for (const laterMember of this.batchCalls.slice(index + 1).reverse()) {
      if (laterMember.state !== 'chained') continue;
      this.deps.pipeline.cancel(laterMember.pending as PendingOperation);
      laterMember.pending = undefined;
      this.setState(laterMember, 'waiting');
    }
  }

  private dropEnded(): void {
    let needsFence = false;
    for (const member of this.batchCalls) {
      if (member.state === 'ended') needsFence ||= member.needsFence;
      else if (needsFence && member.call.isWrite) {
        member.needsFence = true;
        needsFence = false;
      }
    }
    this.batchCalls = this.batchCalls.filter(({ state }) => state !== 'ended');
  }

  startAlone(member: KeyBatchCall): void {
    const { refusal } = member;
    member.refusal = undefined;
    this.setState(member, 'alone');
    if (refusal === undefined) this.deps.keyCalls.start(member);
    else this.deps.keyCalls.onFailure(member, refusal);
  }

  private startLinkedRound(firstMember: KeyBatchCall, bucket: MapBucket): void {
    const { batchCalls } = this;
    const writesEndIndex = batchCalls.findLastIndex(isWrite) + 1;
    const logsTrailingReads = writesEndIndex > 0 && batchCalls.length - writesEndIndex <= maxLoggedTrailingReads;
    const candidates = batchCalls.slice(
      0,
      Math.min(this.maxChainLength, logsTrailingReads ? batchCalls.length : writesEndIndex),
    );
    this.maxChainLength *= 2;
    if (this.startChain(candidates, bucket, true)) return;
    // Only reads that the log cannot serve go together, unless no write follows.
    const isPlainRead = ({ call }: KeyBatchCall) =>
      !call.isWrite && !(writesEndIndex > 0 && this.sendsReadsThroughLog && canReadThroughLog(call));
    for (const member of isPlainRead(firstMember) ? takeWhile(batchCalls, isPlainRead) : [firstMember])
      this.startAlone(member);
  }

  /** Sends the candidates up to the first one that cannot be part of a chain. Returns whether there were any. */
  startChain(candidates: readonly KeyBatchCall[], bucket: MapBucket, isLinked: boolean): boolean {
    const { pipeline, keyCalls } = this.deps;
    const chain = new OperationChain(isLinked, (head, onFenced) =>
      keyCalls.fence(head.sink as KeyBatchCall, head, onFenced),
    );
    let expectedBytes = 0;
    let write: KeyCall | undefined;
    let expectedValue: ExpectedValue | undefined;
    for (const member of candidates) {
      if (member.call.isWrite) {
        write = member.call;
        expectedValue = undefined;
      } else if (member.call.method.kind === OperationKind.Get && member.call.session === undefined) {
        expectedValue ??= write && expectedValueAfter(write, this.sendsReadsThroughLog);
        member.expectedValue = expectedValue;
        expectedBytes += expectedValue?.value.length ?? 0;
        if (expectedBytes > maxExpectedValueBytes) break;
      }
      const pending = this.prepareChainedOperation(member, bucket, isLinked);
      if (pending === undefined) break;
      member.bucket = bucket;
      member.pending = pending;
      this.setState(member, 'chained');
      chain.add(pending);
      pipeline.submit(pending);
    }
    return chain.head !== undefined;
  }

  private prepareChainedOperation(
    member: KeyBatchCall,
    bucket: MapBucket,
    isLinked: boolean,
  ): PendingOperation | undefined {
    const { keyCalls } = this.deps;
    const { call, needsFence, refusal, expectedValue } = member;
    const goesThroughLog = call.isWrite
      ? !call.method.isOfLease
      : (this.sendsReadsThroughLog || expectedValue !== undefined) && canReadThroughLog(call);
    if (!goesThroughLog || refusal !== undefined || (isLinked && (needsFence || !hasOrder(call)))) return undefined;
    try {
      const operation = keyCalls.operationOf(call, bucket);
      if (!call.isWrite) turnIntoLoggedRead(operation, call, bucket);
      if (expectedValue !== undefined) operation.expectedValue = expectedValue.digest;
      keyCalls.addCallOrder(operation, call);
      return keyCalls.prepare(operation, call, member, false);
    } catch {
      // The call gets a round of its own, in which `KeyCalls` handles the error.
      return undefined;
    }
  }

  /** The pipeline and `KeyCalls` watch the deadlines of running calls. */
  private scheduleDeadlineCheck(): void {
    const { clock } = this.deps;
    const waitingMembers = this.batchCalls.filter(({ state }) => state === 'waiting');
    this.timer?.cancel();
    this.timer = undefined;
    if (waitingMembers.length === 0) return;
    const delayMs = lowest(waitingMembers.map(({ call }) => call.deadlineMs)) - clock.nowMs();
    this.timer = clock.after(Math.max(1, delayMs), () => {
      this.expireWaiting();
      this.scheduleDeadlineCheck();
    });
  }

  private expireWaiting(): void {
    const nowMs = this.deps.clock.nowMs();
    for (const member of this.batchCalls) {
      const { deadlineMs, timeoutMs } = member.call;
      if (member.state !== 'waiting' || nowMs < deadlineMs) continue;
      const message = `the call waited ${Math.round(timeoutMs)} ms for an earlier call on its key`;
      member.reject(new RingraftError('TIMEOUT', message));
    }
  }
}
