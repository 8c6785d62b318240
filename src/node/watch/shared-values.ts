/**
 * Reads the values that were too large to travel with their change. Watchers of the same change share one read. Its
 * result is cached briefly, because a request that could not wait for it is soon repeated.
 */
import type { Clock } from '../../base/index.js';

export type FoundValue = {
  readonly value: Buffer;
  readonly revision: number;
  readonly expiresAtMs: number;
};

type Read = Promise<FoundValue | undefined>;

const keptMs = 500;
/** The cache limit for all buckets together. The oldest values are evicted first. */
export const maxKeptBytes = 4 * 1024 * 1024;
/** The memory that a cached read takes apart from its name and value. */
const overheadBytes = 400;

export class SharedValues {
  private readonly reads = new Map<string, Read>();
  /** The finished reads, oldest first. */
  private readonly kept = new Map<string, { readonly bytes: number; readonly untilMs: number }>();
  private bytes = 0;
  private readers = 0;
  private isSweeping = false;

  constructor(private readonly clock: Clock) {}

  /** Returns a unique prefix for names, for a reader that must not share values with other readers. */
  newReader(): number {
    return ++this.readers;
  }

  read(name: string, readNow: () => Read): Read {
    let read = this.reads.get(name);
    if (read === undefined) {
      read = readNow();
      this.reads.set(name, read);
      read.then(
        (found) => this.keep(name, overheadBytes + name.length + (found?.value.length ?? 0)),
        () => this.reads.delete(name),
      );
    }
    return read;
  }

  private keep(name: string, bytes: number): void {
    this.kept.set(name, { bytes, untilMs: this.clock.nowMs() + keptMs });
    this.bytes += bytes;
    this.sweep();
  }

  private sweep(): void {
    const nowMs = this.clock.nowMs();
    for (const [name, { bytes, untilMs }] of this.kept) {
      if (untilMs > nowMs && this.bytes <= maxKeptBytes) {
        this.sweepIn(untilMs - nowMs);
        return;
      }
      this.kept.delete(name);
      this.reads.delete(name);
      this.bytes -= bytes;
    }
  }

  private sweepIn(delayMs: number): void {
    if (this.isSweeping) return;
    this.isSweeping = true;
    this.clock.after(Math.max(1, delayMs), () => {
      this.isSweeping = false;
      this.sweep();
    });
  }
}
