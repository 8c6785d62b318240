/**
 * Where a small read happens: on the thread of the event loop while the system has the bytes in memory, else in Node's pool of threads.
 * To hand a read to the pool costs several times what the read does. Node has no read that gives up where it would wait, so what decides
 * is how long the last ones took.
 *
 * Invariant: reads from the disk itself hold up the event loop a few times in a while that doubles up to a minute.
 */
const maxBytesHere = 128 * 1024;
/** One that takes longer has waited for the disk, or for a core. */
const maxQuickMs = 0.15;
/** One read that takes so long is enough to leave them to the pool. */
const stallMs = 50;
const readsWatched = 64;
const maxSlowReads = 4;
const firstPauseMs = 250;
const maxPauseMs = 60_000;

export class ReadPlacement {
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauseMs = firstPauseMs;
  private reads = 0;
  private slowReads = 0;

  isHere(bytes: number, nowMs: number): boolean {
    return bytes <= maxBytesHere && nowMs >= this.pausedUntilMs;
  }

  /** A read on this thread has ended. */
  note(beganMs: number, endedMs: number): void {
    const tookMs = endedMs - beganMs;
    if (tookMs > maxQuickMs) this.slowReads++;
    if (tookMs >= stallMs || this.slowReads > maxSlowReads) {
      this.pausedUntilMs = endedMs + this.pauseMs;
      this.pauseMs = Math.min(2 * this.pauseMs, maxPauseMs);
    } else if (++this.reads === readsWatched) this.pauseMs = firstPauseMs;
    else return;
    this.reads = 0;
    this.slowReads = 0;
  }
}
