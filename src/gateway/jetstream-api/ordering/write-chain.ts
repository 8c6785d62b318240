/**
 * Sends writes that must keep their order: those of an ordered bucket, or of one key in a sharded bucket.
 *
 * Invariants:
 * 1. A write that is sent while others are in flight names its predecessor. So once the shard has refused or missed one
 *    write, it refuses all that are in flight behind it.
 * 2. Refused writes are sent again only when nothing is in flight, in arrival order and before all others.
 * 3. A write that has failed is never sent again. Later writes have higher stamps, so it cannot take effect after them.
 * 4. A write of several steps runs alone, and each step that changes a key is stamped.
 */
import { isBucketGone } from '../../../protocol/calls/index.js';
import type { MapBucket, Operation, OperationResult, WriteStamp } from '../../../protocol/wire/index.js';
import { isUniqueCheckMissing, type StampedCalls, type SubmitOperation } from '../../../router/index.js';
import type { JetStreamRefusal } from '../errors.js';
import { type FencedArc, queueTimeoutError, type TenureFences } from './fences.js';

const maxInFlight = 2048;
/** A chain stops sending at this size, which bounds what it must send again after a refusal. */
const maxInFlightBytes = 4 * 1024 * 1024;

export type WritePlan = {
  readonly operation: Operation;
  /** If present, it executes the write, and `operation` only locates it. */
  readonly runSteps?: (submit: SubmitOperation) => Promise<OperationResult>;
  /** If present, it runs alone and first, and rejects to refuse the write. It cannot be combined with `runSteps`. */
  readonly check?: () => Promise<undefined>;
};

export type SequencedWrite = {
  /** The position in arrival order. */
  readonly arrivalIndex: number;
  readonly arrivedMs: number;
  readonly deadlineMs: number;
  readonly fences: TenureFences;
  readonly key: string;
  readonly planFor: (bucket: MapBucket) => WritePlan | JetStreamRefusal;
  readonly resolve: (revision: number | JetStreamRefusal) => void;
  readonly reject: (error: unknown) => void;
};

type PlannedWrite = WritePlan & { readonly write: SequencedWrite };

export type WriteChainDeps = {
  readonly calls: StampedCalls;
  readonly bucket: MapBucket;
  /** The ring position that all keys of the chain have. */
  readonly position: number;
  /** Whether the bucket has lost its name. The chain then ends as soon as nothing is in flight. */
  readonly isStale: () => boolean;
  readonly onBucketGone: () => void;
  /** Called once, with the writes that have had no effect and are still unanswered. */
  readonly onEnd: (unsentWrites: readonly SequencedWrite[]) => void;
};

export class WriteChain {
  private waitingWrites: PlannedWrite[] = [];
  private refusedWrites: PlannedWrite[] = [];
  private inFlightCount = 0;
  private inFlightBytes = 0;
  /** The limit of `inFlightCount`. It restarts at 1 after a refusal, or a series of refusals would cost quadratic work. */
  private inFlightLimit = maxInFlight;
  /** The stamp that the next write may follow. Undefined while something runs alone. */
  private lastStamp: WriteStamp | undefined;

  constructor(private readonly deps: WriteChainDeps) {}

  add(write: SequencedWrite, plan: WritePlan): void {
    this.waitingWrites.push({ ...plan, write });
    this.startWaitingWrites();
  }

  private startWaitingWrites(): void {
    if (this.refusedWrites.length > 0) {
      if (this.inFlightCount > 0) return;
      this.waitingWrites = this.refusedWrites
        .sort((a, b) => a.write.arrivalIndex - b.write.arrivalIndex)
        .concat(this.waitingWrites);
      this.refusedWrites = [];
    }
    while (this.waitingWrites[0] !== undefined && !this.deps.isStale() && this.tryStart(this.waitingWrites[0]))
      this.waitingWrites.shift();
    if (this.inFlightCount === 0) this.deps.onEnd(this.waitingWrites.map(({ write }) => write));
  }

  /** Returns false if the write must wait for those in flight. */
  private tryStart(plannedWrite: PlannedWrite): boolean {
    const { write, operation, runSteps, check } = plannedWrite;
    const { fences, deadlineMs } = write;
    const remainingMs = deadlineMs - this.deps.calls.clock.nowMs();
    const arc = fences.arcAt(this.deps.position);
    const runsAlone = runSteps !== undefined || check !== undefined;
    if (this.inFlightCount > 0 && (arc === undefined || runsAlone || !this.canPipelineIn(arc))) return false;
    const refusal = remainingMs <= 0 ? queueTimeoutError() : arc && fences.errorIfOvertaken(arc, write.arrivedMs);
    if (refusal !== undefined) {
      write.reject(refusal);
      return true;
    }
    const afterSequence = this.inFlightCount === 0 ? 0 : (this.lastStamp as WriteStamp).sequence;
    this.lastStamp = undefined;
    if (arc === undefined)
      void this.trackAttempt(
        plannedWrite,
        fences.ensureFenced(operation.key, deadlineMs).then(() => undefined),
      );
    else if (check !== undefined) void this.trackAttempt({ write, operation }, check());
    else if (runSteps !== undefined)
      void this.trackAttempt(
        plannedWrite,
        runSteps((step, timeoutMs) => this.sendStep(write, step, timeoutMs)),
      );
    else {
      void this.trackAttempt(plannedWrite, fences.send(arc, operation, afterSequence, remainingMs));
      this.lastStamp = arc.lastStamp;
    }
    return true;
  }

  /** A shard remembers only its last executed write, so no write of another chain may come between two of this one. */
  private canPipelineIn(arc: FencedArc): boolean {
    const hasCapacity = this.inFlightCount < this.inFlightLimit && this.inFlightBytes < maxInFlightBytes;
    return hasCapacity && this.lastStamp !== undefined && this.lastStamp === arc.lastStamp;
  }

  /** An attempt resolves with undefined if the write is to be started again. */
  private async trackAttempt(plannedWrite: PlannedWrite, attempt: Promise<OperationResult | undefined>): Promise<void> {
    const { write, operation } = plannedWrite;
    this.inFlightCount++;
    this.inFlightBytes += operation.value.length;
    try {
      const result = await attempt;
      if (result === undefined) this.queueForResend(plannedWrite);
      else write.resolve(result.revision);
    } catch (error) {
      this.onError(plannedWrite, error);
    }
    if (this.refusedWrites.length === 0 && this.lastStamp !== undefined)
      this.inFlightLimit = Math.min(this.inFlightLimit + 1, maxInFlight);
    this.inFlightCount--;
    this.inFlightBytes -= operation.value.length;
    this.startWaitingWrites();
  }

  private onError(plannedWrite: PlannedWrite, error: unknown): void {
    const { write, operation, runSteps } = plannedWrite;
    if (isBucketGone(error)) {
      this.deps.onBucketGone();
      this.queueForResend(plannedWrite);
    } else if (runSteps === undefined && isUniqueCheckMissing(error)) {
      this.queueForResend({
        ...plannedWrite,
        runSteps: (submit) => this.deps.calls.uniqueWrites().write(operation, write.deadlineMs, submit),
      });
    } else write.reject(error);
  }

  private queueForResend(plannedWrite: PlannedWrite): void {
    this.refusedWrites.push(plannedWrite);
    if (this.lastStamp !== undefined) this.inFlightLimit = 1;
  }

  private async sendStep(write: SequencedWrite, step: Operation, timeoutMs: number): Promise<OperationResult> {
    const { calls, bucket } = this.deps;
    const { fences, arrivedMs } = write;
    const deadlineMs = calls.clock.nowMs() + timeoutMs;
    for (;;) {
      const arc = await fences.ensureFenced(step.key, deadlineMs);
      calls.buckets.checkHistory(bucket);
      const refusal = fences.errorIfOvertaken(arc, arrivedMs);
      if (refusal !== undefined) throw refusal;
      const result = await fences.send(arc, step, 0, Math.max(1, deadlineMs - calls.clock.nowMs()));
      if (result !== undefined) return result;
    }
  }
}
