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

const maxBytesHere = 128 * 1024;
/** A slower read has waited for the disk or for a core. */
const maxQuickMs = 0.15;
/** A single read this slow moves reads to the pool. */
const stallMs = 50;
const readsWatched = 64;
const maxSlowReads = 4;
const backoff = new Backoff(250, 60_000);

export class ReadPlacement {
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauses = 0;
  private reads = 0;
  private slowReads = 0;

  isHere(bytes: number, nowMs: number): boolean {
    return bytes <= maxBytesHere && nowMs >= this.pausedUntilMs;
  }

  /** Records the duration of a read on the event loop's thread. */
  note(beganMs: number, endedMs: number): void {
    const tookMs = endedMs - beganMs;
    if (tookMs > maxQuickMs) this.slowReads++;
    if (tookMs >= stallMs || this.slowReads > maxSlowReads) {
      this.pausedUntilMs = endedMs + backoff.delayMs(this.pauses++);
    } else if (++this.reads === readsWatched) this.pauses = 0;
    else return;
    this.reads = 0;
    this.slowReads = 0;
  }
}
