/**
 * Decides where a small read runs: on the event loop's thread while the data is in the page cache, otherwise in Node's
 * thread pool.
 *
 * Handing a read to the pool costs several times as much as a cached read. Node has no non-blocking file read, so the
 * decision is based on how long recent reads took.
 *
 * Invariant: reads that go to the disk block the event loop only a few times per backoff period, which doubles up to a
 * minute.
 */
import { Backoff } from '../../base/index.js';

const maxInlineBytes = 128 * 1024;
/** A slower read has waited for the disk or for a core. */
const maxFastReadMs = 0.15;
/** A single read this slow moves reads to the pool. */
const stallMs = 50;
const readsPerWindow = 64;
const maxSlowReads = 4;
const backoff = new Backoff(250, 60_000);

export class InlineReadPolicy {
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauseCount = 0;
  private readCount = 0;
  private slowReadCount = 0;

  shouldRunInline(bytes: number, nowMs: number): boolean {
    return bytes <= maxInlineBytes && nowMs >= this.pausedUntilMs;
  }

  /** Records the duration of a read on the event loop's thread. */
  recordDuration(startedMs: number, endedMs: number): void {
    const durationMs = endedMs - startedMs;
    if (durationMs > maxFastReadMs) this.slowReadCount++;
    if (durationMs >= stallMs || this.slowReadCount > maxSlowReads) {
      this.pausedUntilMs = endedMs + backoff.delayMs(this.pauseCount++);
    } else if (++this.readCount === readsPerWindow) this.pauseCount = 0;
    else return;
    this.readCount = 0;
    this.slowReadCount = 0;
  }
}
