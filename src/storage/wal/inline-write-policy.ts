/**
 * Decides where a log write runs: on the event loop's thread, or in Node's thread pool.
 *
 * A write in the pool costs two thread switches, and on a busy machine each waits for a core: a sync of 0.06 ms becomes
 * one of 2 ms. A fast disk finishes long before that. A slow disk must not block the event loop, so the decision is
 * based on the shortest of several recent synchronous writes, which is the disk's latency without interference.
 *
 * The cost: a disk that hangs during a synchronous write blocks the whole node. The other nodes see it as stopped, and
 * elect new leaders. The first write after a pause therefore runs in the pool: the disk may have frozen meanwhile, and the
 * node can then report that.
 *
 * Invariant: a slow disk blocks the event loop for only a few writes per backoff period, which doubles up to a minute.
 */
import { Backoff, type Logger } from '../../base/index.js';

/** A disk counts as fast when the shortest of several writes takes at most this long. */
const maxFastWriteMs = 0.25;
/** A single write this slow moves writes to the pool. */
const stallMs = 50;
/** Larger writes are slow on any disk. */
const maxInlineBytes = 64 * 1024;
const maxIdleMs = 1000;
/** Other nodes may have given this one up after it was blocked for this long. */
const minReportedMs = 1000;
const writesPerTrial = 4;
const writesPerWindow = 32;
const backoff = new Backoff(1000, 60_000);

export class InlineWritePolicy {
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauseCount = 0;
  private shortestMs = Number.POSITIVE_INFINITY;
  private remainingWrites = writesPerTrial;
  private lastWriteMs: number | undefined;

  constructor(private readonly logger?: Logger) {}

  /** Whether a write of this size should run on the event loop's thread now. Call it once for every write. */
  shouldRunInline(bytes: number, nowMs: number): boolean {
    const idleMs = nowMs - (this.lastWriteMs ?? nowMs);
    this.lastWriteMs = nowMs;
    return idleMs <= maxIdleMs && bytes <= maxInlineBytes && nowMs >= this.pausedUntilMs;
  }

  /** Records the duration of a write on the event loop's thread. */
  recordDuration(startedMs: number, endedMs: number): void {
    const durationMs = endedMs - startedMs;
    if (durationMs >= minReportedMs)
      this.logger?.error(
        { waitingMs: Math.round(durationMs) },
        'a write to the disk blocked the node, which could not respond meanwhile: check the disk, unless the whole process was paused',
      );
    this.shortestMs = Math.min(this.shortestMs, durationMs);
    this.remainingWrites--;
    if (durationMs >= stallMs) this.pauseInlineWrites(endedMs);
    else if (this.remainingWrites === 0) this.evaluateWindow(endedMs);
  }

  private evaluateWindow(nowMs: number): void {
    if (this.shortestMs > maxFastWriteMs) {
      this.pauseInlineWrites(nowMs);
      return;
    }
    this.pauseCount = 0;
    this.startWindow(writesPerWindow);
  }

  private pauseInlineWrites(nowMs: number): void {
    this.pausedUntilMs = nowMs + backoff.delayMs(this.pauseCount++);
    this.startWindow(writesPerTrial);
  }

  private startWindow(writeCount: number): void {
    this.shortestMs = Number.POSITIVE_INFINITY;
    this.remainingWrites = writeCount;
  }
}
