/**
 * Change notifications for watch requests on leaderless buckets. A request registers its listener before it reads, so
 * that it misses no change between the read and the wait.
 */
import { type Clock, isRingraftError, type RingraftError } from '../../../base/index.js';
import { type KeySelection, PrefixIndex } from '../prefix-index.js';

export class KeyChangeListener {
  private isNotified = false;
  private wake: (() => void) | undefined;
  private releaseError: RingraftError | undefined;
  /** Set by `release`. The request must not wait from then on. */
  isReleased = false;

  constructor(
    private readonly clock: Clock,
    readonly filter?: KeySelection['filter'],
  ) {}

  notify(): void {
    this.isNotified = true;
    this.wake?.();
  }

  release(reason: RingraftError | undefined): void {
    this.isReleased = true;
    this.releaseError = reason;
    this.notify();
  }

  /**
   * Resolves once a key has changed since the last call, or since the listener was created, or when the timeout
   * expires.
   */
  async waitForChange(timeoutMs: number): Promise<void> {
    if (!this.isNotified) {
      await new Promise<void>((resolve) => {
        const timer = this.clock.after(timeoutMs, resolve);
        this.wake = () => {
          timer.cancel();
          resolve();
        };
      });
    }
    this.isNotified = false;
    this.wake = undefined;
    if (isRingraftError(this.releaseError)) throw this.releaseError;
  }
}

export class KeyChangeListeners {
  private readonly listenersByBucket = new Map<number, PrefixIndex<KeyChangeListener>>();

  constructor(private readonly clock: Clock) {}

  get size(): number {
    let size = 0;
    for (const bucketListeners of this.listenersByBucket.values()) size += bucketListeners.all.size;
    return size;
  }

  onChange(bucketId: number, key: Buffer): void {
    if (this.listenersByBucket.size === 0) return;
    for (const listener of this.listenersByBucket.get(bucketId)?.watchesMatching(key) ?? []) {
      if (listener.filter?.matches(key) !== false) listener.notify();
    }
  }

  /** Registers a listener for the duration of `use`. */
  async withListener<T>(
    bucketId: number,
    selection: KeySelection,
    use: (listener: KeyChangeListener) => Promise<T>,
  ): Promise<T> {
    const listener = new KeyChangeListener(this.clock, selection.filter);
    const bucketListeners = this.listenersByBucket.get(bucketId) ?? new PrefixIndex<KeyChangeListener>();
    this.listenersByBucket.set(bucketId, bucketListeners);
    bucketListeners.add(selection, listener);
    try {
      return await use(listener);
    } finally {
      bucketListeners.remove(selection, listener);
      if (bucketListeners.all.size === 0) this.listenersByBucket.delete(bucketId);
    }
  }

  /** Releases the listeners of one bucket, or of all buckets. */
  release(bucketId?: number, reason?: RingraftError): void {
    for (const [id, bucketListeners] of this.listenersByBucket) {
      if (bucketId !== undefined && id !== bucketId) continue;
      for (const listener of [...bucketListeners.all]) listener.release(reason);
    }
  }

  get bucketIds(): readonly number[] {
    return [...this.listenersByBucket.keys()];
  }
}
