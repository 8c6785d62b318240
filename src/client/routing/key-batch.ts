/**
 * Runs the calls of one key's batch in order. It works in rounds: a round is a chain of operations in one message,
 * consecutive reads, or a single call that needs more than one operation.
 *
 * Invariants:
 * 1. A round begins when the one before has ended. Only a delayed leaderless call lets the rest go ahead.
 * 2. A write that was given up is fenced before a later write is sent on its own.
 * 3. A call is taken out of a chain, and built again, only if no copy of its operation can have taken effect.
 */
import {
  type Clock,
  type Happened,
  isRingraftError,
  lowest,
  RingraftError,
  type Timer,
  takeWhile,
} from '../../base/index.js';
import {
  digestOfValue,
  type MapBucket,
  maxSessionReadBytes,
  type Operation,
  OperationKind,
  type OperationResult,
  OrderRefusal,
} from '../../protocol/wire/index.js';
import { isGone, type KeyCall } from '../core/index.js';
import type { CallOrdering } from './call-order.js';
import { type KeyRouter, replicaOptionsOf } from './key-router.js';
import type { MapWaits } from './map-waits.js';
import { OperationChain } from './operation-chain.js';
import type { OperationPipeline } from './operation-pipeline.js';
import type { PendingOperation } from './pending-operation.js';
import { checkReplicaOptions } from './reads.js';
import { RoutedCall } from './routed-call.js';
import type { Submitter } from './submitter.js';
import { isUnlookedFor } from './unique/writes.js';

/** More reads than this after the last write get a round of their own, because a shard keeps each logged result. */
const maxLoggedTrailingReads = 16;
/** Limits what a shard has to hash for the gets of one chain (see `ExpectedValue`). */
const maxExpectedBytes = 1024 * 1024;
/**
 * Without linked chains, each change between reading and writing costs a round trip. Once this share of a call's
 * timeout has passed, the remaining writes go first and the reads after them, so that a burst does not time out.
 */
const exactOrderShare = 1 / 20;

export type KeyBatchDeps = {
  readonly clock: Clock;
  readonly router: KeyRouter;
  readonly waits: MapWaits;
  readonly pipeline: OperationPipeline;
  readonly submitter: Submitter;
  readonly order: CallOrdering;
};

/** The value of a put, which the gets behind it in a chain expect to find, so that the shard need not remember it. */
type ExpectedValue = { readonly value: Buffer; readonly digest: Buffer };

/** Copies the value, because a borrowed one may change once its put has ended. */
const expectedAfter = ({ method, value }: KeyCall, logsReads: boolean): ExpectedValue | undefined =>
  method.kind === OperationKind.Put && (!logsReads || value.length > maxSessionReadBytes)
    ? { value: Buffer.from(value), digest: digestOfValue(value) }
    : undefined;

class Member extends RoutedCall {
  state: 'waiting' | 'chained' | 'alone' | 'ended' = 'waiting';
  /** A refusal in a chain, which the router handles when it is this call's turn. */
  refusal: RingraftError | undefined = undefined;
  /** Applies only while it is chained. */
  expected: ExpectedValue | undefined = undefined;

  constructor(
    private readonly batch: KeyBatch,
    router: KeyRouter,
    call: KeyCall,
  ) {
    super(router, call);
  }

  override succeed(_pending: PendingOperation, result: OperationResult): void {
    if (result.code === OrderRefusal.ReadTooLarge) this.batch.onReadTooLarge(this);
    else if (this.expected === undefined || this.state !== 'chained' || !result.found) this.resolve(result);
    else this.resolve({ ...result, value: Buffer.from(this.expected.value) });
  }

  override fail(pending: PendingOperation, error: RingraftError): void {
    if (this.state === 'chained' && (isUnlookedFor(error) || isGone(error))) this.batch.onRefusal(this, error);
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
    const isOpen =
      isRingraftError(error) &&
      (error.happened === 'unknown' ||
        (this.call.isWrite && this.call.options.requestId !== undefined && error.mayRetry));
    // Another node may have a copy of a write with a request id, and a transient refusal is not recorded.
    this.end(isOpen ? 'unknown' : 'no');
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
    this.batch.move(this, 'ended');
  }
}

const isRunning = ({ state }: Member): boolean => state === 'chained' || state === 'alone';
const isWrite = ({ call }: Member): boolean => call.isWrite;

const isLoggable = ({ method: { kind }, options }: KeyCall): boolean =>
  (kind === OperationKind.Get || kind === OperationKind.Exists) && options.revision === undefined;

const additions: ReadonlySet<OperationKind> = new Set([
  OperationKind.Put,
  OperationKind.Increment,
  OperationKind.Add,
  OperationKind.Enable,
]);

/** Whether a leaderless write's coordinator may read other replicas before it writes, while later writes do not wait. */
const mayReadFirst = ({ method, options }: KeyCall, { merging }: MapBucket): boolean =>
  options.context != null || ((options.strict ?? merging?.isStrict) === true && !additions.has(method.kind));

function turnIntoLoggedRead(operation: Operation, call: KeyCall, bucket: MapBucket): void {
  const replicaOptions = replicaOptionsOf(call, bucket);
  if (replicaOptions !== undefined) checkReplicaOptions(operation, replicaOptions);
  operation.kind = operation.kind === OperationKind.Get ? OperationKind.LoggedGet : OperationKind.LoggedExists;
}

export class KeyBatch {
  /** The calls that had not ended when the round began. */
  private members: Member[];
  private running = 0;
  private isRoundScheduled = false;
  private logsReads = true;
  private isOrdered = true;
  /** Shrinks when a chain breaks, so that a batch of writes that all break it is not sent again and again. */
  private maxChainLength = Number.POSITIVE_INFINITY;
  private timer: Timer | undefined;
  private readonly startMs: number;

  constructor(
    private readonly deps: KeyBatchDeps,
    calls: readonly KeyCall[],
  ) {
    this.startMs = deps.clock.nowMs();
    this.members = calls.map((call) => new Member(this, deps.router, call));
    // One fence serves consecutive writes that need one.
    let isFenced = false;
    for (const member of this.members) {
      member.needsFence &&= !isFenced;
      if (member.call.isWrite) isFenced = member.call.needsFence;
    }
  }

  startRound(): void {
    this.expire();
    this.dropEnded();
    const { members } = this;
    const [first] = members;
    if (first !== undefined) {
      const bucket = this.deps.waits.known(first.call);
      if (bucket === undefined || first.refusal !== undefined) this.startAlone(first);
      else if (bucket.merging === undefined && this.deps.order.covers(first.call)) this.startLinked(first, bucket);
      else this.startUnlinked(first, bucket);
    }
    this.watchDeadlines();
  }

  move(member: Member, state: Member['state']): void {
    if (isRunning(member)) this.running--;
    member.state = state;
    if (isRunning(member)) this.running++;
    if (this.running > 0 || this.isRoundScheduled) return;
    this.isRoundScheduled = true;
    // The pipeline, or the abort of a signal, may be about to end further calls.
    void Promise.resolve().then(() => {
      this.isRoundScheduled = false;
      if (this.running === 0) this.startRound();
    });
  }

  onReadTooLarge(member: Member): void {
    this.logsReads = false;
    this.withdrawFollowers(member);
    this.move(member, 'waiting');
    this.watchDeadlines();
  }

  onRefusal(member: Member, refusal: RingraftError): void {
    member.refusal = refusal;
    if (isUnlookedFor(refusal) && member.pending?.chain?.isLinked) this.withdrawFollowers(member);
    this.move(member, 'waiting');
    if (this.timer === undefined || isUnlookedFor(refusal)) this.watchDeadlines();
  }

  giveUpOrder(): void {
    if (!this.isOrdered) return;
    this.isOrdered = false;
    for (const member of this.members) if (member.state === 'waiting') this.startAlone(member);
    for (const { call } of this.members) call.release();
  }

  /** No copy of the member counts as decided, so the shard refuses every copy of the followers. */
  private withdrawFollowers(member: Member): void {
    const at = this.members.indexOf(member);
    this.maxChainLength = at + 1;
    for (const follower of this.members.slice(at + 1).reverse()) {
      if (follower.state !== 'chained') continue;
      this.deps.pipeline.cancel(follower.pending as PendingOperation);
      follower.pending = undefined;
      this.move(follower, 'waiting');
    }
  }

  private dropEnded(): void {
    let needsFence = false;
    for (const member of this.members) {
      if (member.state === 'ended') needsFence ||= member.needsFence;
      else if (needsFence && member.call.isWrite) {
        member.needsFence = true;
        needsFence = false;
      }
    }
    this.members = this.members.filter(({ state }) => state !== 'ended');
  }

  private startAlone(member: Member): void {
    const { refusal } = member;
    member.refusal = undefined;
    this.move(member, 'alone');
    if (refusal === undefined) this.deps.router.start(member);
    else this.deps.router.onFailure(member, refusal);
  }

  private startLinked(first: Member, bucket: MapBucket): void {
    const { members } = this;
    const afterWrites = members.findLastIndex(isWrite) + 1;
    const logsTail = afterWrites > 0 && members.length - afterWrites <= maxLoggedTrailingReads;
    const candidates = members.slice(0, Math.min(this.maxChainLength, logsTail ? members.length : afterWrites));
    this.maxChainLength *= 2;
    if (this.startChain(candidates, bucket, true)) return;
    // Only reads that the log cannot serve go together, unless no write follows.
    const isPlainRead = ({ call }: Member) => !call.isWrite && !(afterWrites > 0 && this.logsReads && isLoggable(call));
    for (const member of isPlainRead(first) ? takeWhile(members, isPlainRead) : [first]) this.startAlone(member);
  }

  private startUnlinked(first: Member, bucket: MapBucket): void {
    const { members } = this;
    const isLate = this.deps.clock.nowMs() - this.startMs > exactOrderShare * first.call.timeoutMs;
    const writes = isLate ? members.filter(isWrite) : takeWhile(members, isWrite);
    const [write] = writes;
    if (write === undefined) for (const read of takeWhile(members, (member) => !isWrite(member))) this.startAlone(read);
    else if (bucket.merging !== undefined)
      for (const member of this.leaderlessRound(writes, bucket, isLate)) this.startAlone(member);
    else {
      // A write that turns into a transaction would be overtaken by the rest of its message.
      const mayBeOvertaken = !isLate && bucket.indexes?.some(({ unique }) => unique !== undefined) === true;
      if (mayBeOvertaken || !this.startChain(writes, bucket, false)) this.startAlone(write);
    }
  }

  /** The round ends with a write that later ones could overtake: the first such write, or the last if time is short. */
  private leaderlessRound(writes: readonly Member[], bucket: MapBucket, isLate: boolean): readonly Member[] {
    const isSlow = ({ call }: Member): boolean => mayReadFirst(call, bucket);
    const at = isLate ? writes.slice(0, -1).findLastIndex(isSlow) : writes.findIndex(isSlow);
    return at < 0 ? writes : writes.slice(0, at + 1);
  }

  /** Sends the candidates up to the first one that cannot be part of a chain. Returns whether there were any. */
  private startChain(candidates: readonly Member[], bucket: MapBucket, isLinked: boolean): boolean {
    const { pipeline, router } = this.deps;
    const chain = new OperationChain(isLinked, (head, onFenced) => router.fence(head.sink as Member, head, onFenced));
    let expectedBytes = 0;
    let write: KeyCall | undefined;
    let expected: ExpectedValue | undefined;
    for (const member of candidates) {
      if (member.call.isWrite) {
        write = member.call;
        expected = undefined;
      } else if (member.call.method.kind === OperationKind.Get) {
        expected ??= write && expectedAfter(write, this.logsReads);
        member.expected = expected;
        expectedBytes += expected?.value.length ?? 0;
        if (expectedBytes > maxExpectedBytes) break;
      }
      const pending = this.prepare(member, bucket, isLinked);
      if (pending === undefined) break;
      member.bucket = bucket;
      member.pending = pending;
      this.move(member, 'chained');
      chain.add(pending);
      pipeline.submit(pending);
    }
    return chain.head !== undefined;
  }

  private prepare(member: Member, bucket: MapBucket, isLinked: boolean): PendingOperation | undefined {
    const { router, submitter, order } = this.deps;
    const { call, needsFence, refusal, expected } = member;
    const isLogged = call.isWrite
      ? !call.method.isOfLease
      : (this.logsReads || expected !== undefined) && isLoggable(call);
    if (!isLogged || refusal !== undefined || (isLinked && (needsFence || !order.covers(call)))) return undefined;
    try {
      const operation = router.operationOf(call, bucket);
      if (!call.isWrite) turnIntoLoggedRead(operation, call, bucket);
      if (expected !== undefined) operation.expectedValue = expected.digest;
      order.stamp(operation, call);
      return submitter.prepare(operation, call, member, false);
    } catch {
      // The call gets a round of its own, in which the router handles the error.
      return undefined;
    }
  }

  /** The pipeline and the router watch the deadlines of running calls. */
  private watchDeadlines(): void {
    const { clock } = this.deps;
    const waiting = this.members.filter(({ state }) => state === 'waiting');
    this.timer?.cancel();
    this.timer = undefined;
    if (waiting.length === 0) return;
    const delayMs = lowest(waiting.map(({ call }) => call.deadlineMs)) - clock.nowMs();
    this.timer = clock.after(Math.max(1, delayMs), () => {
      this.expire();
      this.watchDeadlines();
    });
  }

  private expire(): void {
    const nowMs = this.deps.clock.nowMs();
    for (const member of this.members) {
      const { deadlineMs, timeoutMs } = member.call;
      if (member.state !== 'waiting' || nowMs < deadlineMs) continue;
      const message = `the call waited ${Math.round(timeoutMs)} ms for an earlier call on its key`;
      member.reject(new RingraftError('TIMEOUT', message));
    }
  }
}
