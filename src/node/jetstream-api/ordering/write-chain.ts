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
import { isGone } from '../../../client/core/index.js';
import { isUnlookedFor, type StampedCalls, type Submit } from '../../../client/routing/index.js';
import type { MapBucket, Operation, OperationResult, WriteStamp } from '../../../protocol/wire/index.js';
import type { Refusal } from '../errors.js';
import { type FencedArc, type Fences, waitedTooLong } from './fences.js';

const maxInFlight = 2048;
/** A chain stops sending at this size, which bounds what it must send again after a refusal. */
const maxInFlightBytes = 4 * 1024 * 1024;

export type WritePlan = {
  readonly operation: Operation;
  /** If present, it executes the write, and `operation` only locates it. */
  readonly steps?: (submit: Submit) => Promise<OperationResult>;
};

export type ArrivedWrite = {
  /** The position in arrival order. */
  readonly number: number;
  readonly arrivedMs: number;
  readonly deadlineMs: number;
  readonly fences: Fences;
  readonly key: string;
  readonly planIn: (bucket: MapBucket) => WritePlan | Refusal;
  readonly resolve: (revision: number | Refusal) => void;
  readonly reject: (error: unknown) => void;
};

type PlannedWrite = WritePlan & { readonly write: ArrivedWrite };

export type WriteChainParts = {
  readonly calls: StampedCalls;
  readonly bucket: MapBucket;
  /** The ring position that all keys of the chain have. */
  readonly position: number;
  /** Whether the bucket has lost its name. The chain then ends as soon as nothing is in flight. */
  readonly isStale: () => boolean;
  readonly onBucketGone: () => void;
  /** Called once, with the writes that have had no effect and are still unanswered. */
  readonly onEnd: (unsent: readonly ArrivedWrite[]) => void;
};

export class WriteChain {
  private waiting: PlannedWrite[] = [];
  private refused: PlannedWrite[] = [];
  private inFlight = 0;
  private inFlightBytes = 0;
  /** The limit of `inFlight`. It restarts at 1 after a refusal, or a series of refusals would cost quadratic work. */
  private window = maxInFlight;
  /** The stamp that the next write may follow. Undefined while something runs alone. */
  private last: WriteStamp | undefined;

  constructor(private readonly parts: WriteChainParts) {}

  add(write: ArrivedWrite, plan: WritePlan): void {
    this.waiting.push({ ...plan, write });
    this.advance();
  }

  private advance(): void {
    if (this.refused.length > 0) {
      if (this.inFlight > 0) return;
      this.waiting = this.refused.sort((one, other) => one.write.number - other.write.number).concat(this.waiting);
      this.refused = [];
    }
    while (this.waiting[0] !== undefined && !this.parts.isStale() && this.start(this.waiting[0])) this.waiting.shift();
    if (this.inFlight === 0) this.parts.onEnd(this.waiting.map(({ write }) => write));
  }

  /** Returns false if the write must wait for those in flight. */
  private start(planned: PlannedWrite): boolean {
    const { write, operation, steps } = planned;
    const { fences, deadlineMs } = write;
    const leftMs = deadlineMs - this.parts.calls.clock.nowMs();
    const arc = fences.arcAt(this.parts.position);
    if (this.inFlight > 0 && (arc === undefined || steps !== undefined || !this.canFollowIn(arc))) return false;
    const refusal = leftMs <= 0 ? waitedTooLong() : arc && fences.refusalOf(arc, write.arrivedMs);
    if (refusal !== undefined) {
      write.reject(refusal);
      return true;
    }
    const after = this.inFlight === 0 ? 0 : (this.last as WriteStamp).sequence;
    this.last = undefined;
    if (arc === undefined)
      void this.track(
        planned,
        fences.establish(operation.key, deadlineMs).then(() => undefined),
      );
    else if (steps !== undefined)
      void this.track(
        planned,
        steps((step, ms) => this.sendStep(write, step, ms)),
      );
    else {
      void this.track(planned, fences.send(arc, operation, after, leftMs));
      this.last = arc.last;
    }
    return true;
  }

  /** A shard remembers only its last executed write, so no write of another chain may come between two of this one. */
  private canFollowIn(arc: FencedArc): boolean {
    const hasCapacity = this.inFlight < this.window && this.inFlightBytes < maxInFlightBytes;
    return hasCapacity && this.last !== undefined && this.last === arc.last;
  }

  /** An attempt resolves with undefined if the write is to be started again. */
  private async track(planned: PlannedWrite, attempt: Promise<OperationResult | undefined>): Promise<void> {
    const { write, operation } = planned;
    this.inFlight++;
    this.inFlightBytes += operation.value.length;
    try {
      const result = await attempt;
      if (result === undefined) this.retry(planned);
      else write.resolve(result.revision);
    } catch (error) {
      this.onError(planned, error);
    }
    if (this.refused.length === 0 && this.last !== undefined) this.window = Math.min(this.window + 1, maxInFlight);
    this.inFlight--;
    this.inFlightBytes -= operation.value.length;
    this.advance();
  }

  private onError(planned: PlannedWrite, error: unknown): void {
    const { write, operation, steps } = planned;
    if (isGone(error)) {
      this.parts.onBucketGone();
      this.retry(planned);
    } else if (steps === undefined && isUnlookedFor(error)) {
      this.retry({
        ...planned,
        steps: (submit) => this.parts.calls.unique().write(operation, write.deadlineMs, submit),
      });
    } else write.reject(error);
  }

  private retry(planned: PlannedWrite): void {
    this.refused.push(planned);
    if (this.last !== undefined) this.window = 1;
  }

  private async sendStep(write: ArrivedWrite, step: Operation, timeoutMs: number): Promise<OperationResult> {
    const { calls, bucket } = this.parts;
    const { fences, arrivedMs } = write;
    const deadlineMs = calls.clock.nowMs() + timeoutMs;
    for (;;) {
      const arc = await fences.establish(step.key, deadlineMs);
      calls.buckets.checkHistory(bucket);
      const refusal = fences.refusalOf(arc, arrivedMs);
      if (refusal !== undefined) throw refusal;
      const result = await fences.send(arc, step, 0, Math.max(1, deadlineMs - calls.clock.nowMs()));
      if (result !== undefined) return result;
    }
  }
}
