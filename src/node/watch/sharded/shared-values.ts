/**
 * Reads the values that were too large to travel with their change. Watchers of the same change share one read. Its
 * result is cached briefly, because a request that could not wait for it is soon repeated.
 */
import type { Clock } from '../../../base/index.js';

export type FoundValue = {
  readonly value: Buffer;
  readonly revision: number;
  readonly expiresAtMs: number;
};

type ValueRead = Promise<FoundValue | undefined>;

const cacheTtlMs = 500;
/** The cache limit for all buckets together. The oldest values are evicted first. */
export const maxCachedBytes = 4 * 1024 * 1024;
/** The memory that a cached read takes apart from its name and value. */
const overheadBytes = 400;

export class SharedValues {
  private readonly reads = new Map<string, ValueRead>();
  /** The finished reads, oldest first. */
  private readonly finishedReads = new Map<string, { readonly bytes: number; readonly untilMs: number }>();
  private bytes = 0;
  private lastReaderId = 0;
  private isSweepScheduled = false;

  constructor(private readonly clock: Clock) {}

  /** Returns a unique prefix for names, for a reader that must not share values with other readers. */
  newReaderId(): number {
    return ++this.lastReaderId;
  }

  read(cacheKey: string, readUncached: () => ValueRead): ValueRead {
    let read = this.reads.get(cacheKey);
    if (read === undefined) {
      read = readUncached();
      this.reads.set(cacheKey, read);
      read.then(
        (value) => this.addToCache(cacheKey, overheadBytes + cacheKey.length + (value?.value.length ?? 0)),
        () => this.reads.delete(cacheKey),
      );
    }
    return read;
  }

  private addToCache(cacheKey: string, bytes: number): void {
    this.finishedReads.set(cacheKey, { bytes, untilMs: this.clock.nowMs() + cacheTtlMs });
    this.bytes += bytes;
    this.evictOldReads();
  }

  private evictOldReads(): void {
    const nowMs = this.clock.nowMs();
    for (const [cacheKey, { bytes, untilMs }] of this.finishedReads) {
      if (untilMs > nowMs && this.bytes <= maxCachedBytes) {
        this.scheduleSweep(untilMs - nowMs);
        return;
      }
      this.finishedReads.delete(cacheKey);
      this.reads.delete(cacheKey);
      this.bytes -= bytes;
    }
  }

  private scheduleSweep(delayMs: number): void {
    if (this.isSweepScheduled) return;
    this.isSweepScheduled = true;
    this.clock.after(Math.max(1, delayMs), () => {
      this.isSweepScheduled = false;
      this.evictOldReads();
    });
  }
}
