/**
 * Values that a change was too large to carry. Watchers that are told of the same change share one read, and its result is kept for a moment:
 * a request that could not wait for it comes back.
 */
import type { Clock } from '../../base/index.js';

export type FoundValue = {
  readonly value: Buffer;
  readonly revision: number;
  readonly expiresAtMs: number;
};

type Read = Promise<FoundValue | undefined>;

const keptMs = 500;
/** Of all buckets together. Beyond it the oldest go. */
export const maxKeptBytes = 4 * 1024 * 1024;
/** Of a kept read, beside its name and value. */
const overheadBytes = 400;

export class SharedValues {
  private readonly reads = new Map<string, Read>();
  /** Finished reads, the oldest first. */
  private readonly kept = new Map<string, { readonly bytes: number; readonly untilMs: number }>();
  private bytes = 0;
  private readers = 0;
  private isSweeping = false;

  constructor(private readonly clock: Clock) {}

  /** A number to begin names with, for a reader that must not get another's values. */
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
