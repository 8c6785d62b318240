/**
 * The slow operation log: the slowest few operations of every five minutes in the last hour. The latency breakdown is
 * computed only for these.
 */
import { type Clock, type Moment, momentOf, msBetween, userKeyOf } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { SlowOperation } from '../../../protocol/wire/index.js';
import type { PendingOperation } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import { type StepTimes, stepsOf, waitedMsOf } from './operation-steps.js';

const windowMs = 300_000;
const windows = 12;
const maxKept = 16;
/** Keys are truncated so that the report fits into a message. */
const maxKeyBytes = 256;

type Kept = Omit<SlowOperation, 'tookMs' | 'steps'> & { tookMs: number; readonly steps?: StepTimes };

export class SlowOperations {
  /** One list per window, newest window last. Each list is sorted slowest first. */
  private readonly kept: Kept[][] = [[]];
  /** The recorded operations whose responses have not been sent yet. */
  private leaving: { readonly kept: Kept; readonly answeredAt: Moment }[] = [];
  private endMs: number;
  /** An operation must take longer than this to be recorded. */
  private leastMs = 0;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>,
    private readonly maps: Pick<LocalMap, 'shardAt'>,
  ) {
    this.endMs = clock.nowMs() + windowMs;
  }

  /** Called when an operation is answered. Hot path. */
  note(pending: PendingOperation, nowMs: number, tookMs: number): void {
    if (nowMs >= this.endMs) this.turnOver(nowMs);
    if (tookMs > this.leastMs) this.keep(pending, momentOf(nowMs), tookMs);
  }

  /** Called when all pending responses have been sent. Hot path. */
  noteLeft(): void {
    if (this.leaving.length === 0) return;
    const now = momentOf(this.clock.nowMs());
    for (const { kept, answeredAt } of this.leaving) {
      const ms = msBetween(answeredAt, now);
      kept.tookMs += ms;
      if (kept.steps !== undefined) kept.steps.answerMs = (kept.steps.answerMs ?? 0) + ms;
    }
    this.leaving = [];
  }

  private turnOver(nowMs: number): void {
    while (nowMs >= this.endMs) {
      this.endMs += windowMs;
      this.leastMs = 0;
      this.kept.push([]);
      if (this.kept.length > windows) this.kept.shift();
    }
  }

  private keep(pending: PendingOperation, answeredAt: Moment, tookMs: number): void {
    const { kind, bucketId, key } = pending.operation;
    const waitedMs = waitedMsOf(pending);
    const steps = stepsOf(pending, answeredAt);
    const kept: Kept = {
      atMs: this.clock.wallMs(),
      kind,
      bucketId,
      key: userKeyOf(key).subarray(0, maxKeyBytes).toString('base64'),
      shardId: this.maps.shardAt(ringHash(key)),
      tookMs,
      ...(waitedMs !== undefined && { waitedMs }),
      ...(steps !== undefined && { steps }),
    };
    const slowest = this.kept.at(-1) as Kept[];
    const place = slowest.findIndex((other) => other.tookMs < tookMs);
    slowest.splice(place < 0 ? slowest.length : place, 0, kept);
    if (slowest.length > maxKept) slowest.pop();
    if (slowest.length === maxKept) this.leastMs = (slowest.at(-1) as Kept).tookMs;
    this.leaving.push({ kept, answeredAt });
  }

  get slowest(): readonly SlowOperation[] {
    this.turnOver(this.clock.nowMs());
    return this.kept.flat().sort((a, b) => b.tookMs - a.tookMs);
  }
}
