/**
 * Change notifications for watch requests on leaderless buckets. A request registers its listener before it reads, so
 * that it misses no change between the read and the wait.
 */
import { type Clock, isRingraftError, type RingraftError } from '../../base/index.js';
import { PrefixIndex, type Selection } from './prefix-index.js';

export class Listener {
  private isNotified = false;
  private wake: (() => void) | undefined;
  private failure: RingraftError | undefined;
  /** Set by `release`. The request must not wait from then on. */
  isReleased = false;

  constructor(
    private readonly clock: Clock,
    readonly filter?: Selection['filter'],
  ) {}

  notify(): void {
    this.isNotified = true;
    this.wake?.();
  }

  release(reason: RingraftError | undefined): void {
    this.isReleased = true;
    this.failure = reason;
    this.notify();
  }

  /**
   * Resolves once a key has changed since the last call, or since the listener was created, or when the timeout
   * expires.
   */
  async change(forMs: number): Promise<void> {
    if (!this.isNotified) {
      await new Promise<void>((resolve) => {
        const timer = this.clock.after(forMs, resolve);
        this.wake = () => {
          timer.cancel();
          resolve();
        };
      });
    }
    this.isNotified = false;
    this.wake = undefined;
    if (isRingraftError(this.failure)) throw this.failure;
  }
}

export class Listeners {
  private readonly buckets = new Map<number, PrefixIndex<Listener>>();

  constructor(private readonly clock: Clock) {}

  get size(): number {
    let size = 0;
    for (const listening of this.buckets.values()) size += listening.all.size;
    return size;
  }

  onChange(bucketId: number, key: Buffer): void {
    if (this.buckets.size === 0) return;
    for (const listener of this.buckets.get(bucketId)?.of(key) ?? []) {
      if (listener.filter?.matches(key) !== false) listener.notify();
    }
  }

  /** Registers a listener for the duration of `use`. */
  async during<T>(bucketId: number, selection: Selection, use: (listener: Listener) => Promise<T>): Promise<T> {
    const listener = new Listener(this.clock, selection.filter);
    const listening = this.buckets.get(bucketId) ?? new PrefixIndex<Listener>();
    this.buckets.set(bucketId, listening);
    listening.add(selection, listener);
    try {
      return await use(listener);
    } finally {
      listening.remove(selection, listener);
      if (listening.all.size === 0) this.buckets.delete(bucketId);
    }
  }

  /** Releases the listeners of one bucket, or of all buckets. */
  release(bucketId?: number, reason?: RingraftError): void {
    for (const [id, listening] of this.buckets) {
      if (bucketId !== undefined && id !== bucketId) continue;
      for (const listener of [...listening.all]) listener.release(reason);
    }
  }

  get bucketIds(): readonly number[] {
    return [...this.buckets.keys()];
  }
}
