/**
 * The slow operation log: the slowest few operations of every five minutes in the last hour. The latency breakdown is
 * computed only for these.
 */
import { type Clock, type CompactTimestamp, compactTimestampOf, msBetween, userKeyOf } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import type { SlowOperation } from '../../../../protocol/wire/index.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import type { LocalMap } from '../../map/local-map.js';
import { type StepTimes, stepTimesOf, waitedMsOf } from './operation-steps.js';

const windowMs = 300_000;
const maxWindows = 12;
const maxRecordsPerWindow = 16;
/** Keys are truncated so that the report fits into a message. */
const maxKeyBytes = 256;

type SlowOperationRecord = Omit<SlowOperation, 'tookMs' | 'steps'> & { tookMs: number; readonly steps?: StepTimes };

export class SlowOperations {
  /** One list per window, newest window last. Each list is sorted slowest first. */
  private readonly recordsByWindow: SlowOperationRecord[][] = [[]];
  /** The recorded operations whose responses have not been sent yet. */
  private unsentRecords: { readonly record: SlowOperationRecord; readonly respondedAt: CompactTimestamp }[] = [];
  private windowEndMs: number;
  /** An operation must take longer than this to be recorded. */
  private thresholdMs = 0;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>,
    private readonly localMap: Pick<LocalMap, 'shardAt'>,
  ) {
    this.windowEndMs = clock.nowMs() + windowMs;
  }

  /** Called when an operation is answered. Hot path. */
  observe(pendingOp: PendingNodeOperation, nowMs: number, tookMs: number): void {
    if (nowMs >= this.windowEndMs) this.rotateWindows(nowMs);
    if (tookMs > this.thresholdMs) this.addRecord(pendingOp, compactTimestampOf(nowMs), tookMs);
  }

  /** Called when all pending responses have been sent. Hot path. */
  onResponsesSent(): void {
    if (this.unsentRecords.length === 0) return;
    const now = compactTimestampOf(this.clock.nowMs());
    for (const { record, respondedAt } of this.unsentRecords) {
      const sendDelayMs = msBetween(respondedAt, now);
      record.tookMs += sendDelayMs;
      if (record.steps !== undefined) record.steps.answerMs = (record.steps.answerMs ?? 0) + sendDelayMs;
    }
    this.unsentRecords = [];
  }

  private rotateWindows(nowMs: number): void {
    while (nowMs >= this.windowEndMs) {
      this.windowEndMs += windowMs;
      this.thresholdMs = 0;
      this.recordsByWindow.push([]);
      if (this.recordsByWindow.length > maxWindows) this.recordsByWindow.shift();
    }
  }

  private addRecord(pendingOp: PendingNodeOperation, respondedAt: CompactTimestamp, tookMs: number): void {
    const { kind, bucketId, key } = pendingOp.operation;
    const waitedMs = waitedMsOf(pendingOp);
    const steps = stepTimesOf(pendingOp, respondedAt);
    const record: SlowOperationRecord = {
      atMs: this.clock.wallMs(),
      kind,
      bucketId,
      key: userKeyOf(key).subarray(0, maxKeyBytes).toString('base64'),
      shardId: this.localMap.shardAt(ringHash(key)),
      tookMs,
      ...(waitedMs !== undefined && { waitedMs }),
      ...(steps !== undefined && { steps }),
    };
    const currentWindow = this.recordsByWindow.at(-1) as SlowOperationRecord[];
    const position = currentWindow.findIndex((other) => other.tookMs < tookMs);
    currentWindow.splice(position < 0 ? currentWindow.length : position, 0, record);
    if (currentWindow.length > maxRecordsPerWindow) currentWindow.pop();
    if (currentWindow.length === maxRecordsPerWindow)
      this.thresholdMs = (currentWindow.at(-1) as SlowOperationRecord).tookMs;
    this.unsentRecords.push({ record, respondedAt });
  }

  get slowest(): readonly SlowOperation[] {
    this.rotateWindows(this.clock.nowMs());
    return this.recordsByWindow.flat().sort((a, b) => b.tookMs - a.tookMs);
  }
}
