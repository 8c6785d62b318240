/**
 * Decides where a log write runs: on the event loop's thread, or in Node's thread pool.
 *
 * A write in the pool costs two thread switches, and on a busy machine each waits for a core: a sync of 0.06 ms becomes
 * one of 2 ms. A fast disk finishes long before that. A slow disk must not block the event loop, so the decision is
 * based on the shortest of several recent synchronous writes, which is the disk's latency without interference.
 *
 * The cost: a disk that hangs during a synchronous write blocks the whole node. The other nodes see it as stopped, and
 * elect new leaders.
 *
 * Invariant: a slow disk blocks the event loop for only a few writes per backoff period, which doubles up to a minute.
 */
import { Backoff } from '../../base/index.js';

/** A disk counts as fast when the shortest of several writes takes at most this long. */
const fastMs = 0.25;
/** A single write this slow moves writes to the pool. */
const stallMs = 50;
/** Larger writes are slow on any disk. */
const maxBytesHere = 64 * 1024;
const writesTried = 4;
const writesWatched = 32;
const backoff = new Backoff(1000, 60_000);

export class WritePlacement {
  private pausedUntilMs = Number.NEGATIVE_INFINITY;
  private pauses = 0;
  private shortestMs = Number.POSITIVE_INFINITY;
  private writesLeft = writesTried;

  /** Whether a write of this size should run on the event loop's thread now. */
  isHere(bytes: number, nowMs: number): boolean {
    return bytes <= maxBytesHere && nowMs >= this.pausedUntilMs;
  }

  /** Records the duration of a write on the event loop's thread. */
  note(beganMs: number, endedMs: number): void {
    const tookMs = endedMs - beganMs;
    this.shortestMs = Math.min(this.shortestMs, tookMs);
    this.writesLeft--;
    if (tookMs >= stallMs) this.pause(endedMs);
    else if (this.writesLeft === 0) this.judge(endedMs);
  }

  private judge(nowMs: number): void {
    if (this.shortestMs > fastMs) {
      this.pause(nowMs);
      return;
    }
    this.pauses = 0;
    this.watch(writesWatched);
  }

  private pause(nowMs: number): void {
    this.pausedUntilMs = nowMs + backoff.delayMs(this.pauses++);
    this.watch(writesTried);
  }

  private watch(writes: number): void {
    this.shortestMs = Number.POSITIVE_INFINITY;
    this.writesLeft = writes;
  }
}
