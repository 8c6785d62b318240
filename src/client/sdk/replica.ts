/**
 * An in-memory copy of a bucket, or of the keys with a prefix, kept up to date by a watch.
 *
 * Invariants:
 * 1. Reads of a key are monotonic: they never return an older value than before.
 * 2. The copy is never temporarily empty. After a reset, a new copy is built next to it and replaces it when it is
 *    complete.
 */
import { checkedOptions, mapKey, RingraftError, systemClock } from '../../base/index.js';
import type { ChangeReader, ReadPage, WatchedChange } from '../api/index.js';
import { abortedError, addAbortListener, removeAbortListener } from '../core/index.js';
import type { Codecs } from './codecs.js';
import { type CallOptions, known, millisecondsOf, type ReplicatingOptions } from './options.js';
import { eventOf, type GoneEvent, type PutEvent } from './watch.js';

export type ReplicaOptions<Value, Key = string> = ReplicatingOptions<PutEvent<Value, Key> | GoneEvent<Key>, Key>;

/** A key with its value and metadata in a `Replica`. */
export type CopiedEntry<Value, Key = string> = Omit<PutEvent<Value, Key>, 'type'>;

/** An entry that is decoded on first use, so that an undecodable one does not affect the others. */
class Copied<Value, Key> {
  private entry: CopiedEntry<Value, Key> | undefined;
  private change: WatchedChange | undefined;
  readonly revision: number;
  private readonly expiresAtMs: number;

  constructor(change: WatchedChange) {
    this.revision = change.revision;
    this.expiresAtMs = change.expiresAtMs;
    // Copy the bytes, so that one value does not retain the buffer of a whole response.
    this.change = { ...change, key: Buffer.from(change.key), value: Buffer.from(change.value ?? '') };
  }

  /** Whether the TTL has passed. The entry is then hidden, even before the cluster removes it. */
  get isExpired(): boolean {
    return this.expiresAtMs > 0 && this.expiresAtMs <= systemClock.wallMs();
  }

  read(codecs: Codecs<Value, Key>): CopiedEntry<Value, Key> {
    if (this.entry === undefined) {
      const { type: _, ...entry } = eventOf(codecs, this.change as WatchedChange) as PutEvent<Value, Key>;
      this.entry = entry;
      this.change = undefined;
    }
    return this.entry;
  }
}

type Copies<Value, Key> = Map<string, Copied<Value, Key>>;

type Waiter = { readonly confirms: number; readonly settle: (failure?: unknown) => void };

export class Replica<Value, Key = string> implements Iterable<CopiedEntry<Value, Key>> {
  /** Resolves when the initial copy is complete. */
  readonly ready: Promise<void>;
  private copies: Copies<Value, Key> | undefined;
  /** The copy that is being built, at the start or after a reset. */
  private pendingCopy: Copies<Value, Key> | undefined = new Map();
  private readonly waiters = new Set<Waiter>();
  private isCaughtUp = false;
  /**
   * Whether the bucket has diverged or was replaced since the old copy, so that the same revision of a key may have
   * another value in the new copy.
   */
  private hasOtherRevisions = false;
  /** Whether any key has had a TTL. */
  private hasExpiringKeys = false;
  private failure: { readonly error: unknown } | undefined;
  private readonly onChange: ReplicaOptions<Value, Key>['onChange'];
  private readonly onDecodeError: ReplicaOptions<Value, Key>['onDecodeError'];
  private hasWarned = false;

  /** @internal */
  constructor(
    private readonly codecs: Codecs<Value, Key>,
    private readonly reader: ChangeReader,
    private readonly timeoutMs: number,
    { onChange, onDecodeError }: ReplicaOptions<Value, Key>,
  ) {
    this.onChange = onChange;
    this.onDecodeError = onDecodeError;
    this.ready = new Promise((resolve, reject) => {
      this.follow(resolve).catch((error: unknown) => reject(this.end(error)));
    });
    // Avoid an unhandled rejection. Reads throw the same error.
    this.ready.catch(() => {});
  }

  private async follow(onReady: () => void): Promise<never> {
    for (;;) {
      const page = await this.reader.next();
      this.take(page);
      if (this.copies !== undefined) onReady();
      for (const waiter of this.waiters) if (waiter.confirms <= page.confirms) waiter.settle();
    }
  }

  private take({ changes, isCaughtUp, isReset, resetReason }: ReadPage): void {
    this.hasOtherRevisions ||= resetReason === 'diverged' || resetReason === 'replaced';
    if (isReset) this.pendingCopy = new Map();
    for (const change of changes) this.apply(change);
    this.isCaughtUp = isCaughtUp;
    const { pendingCopy } = this;
    if (!isCaughtUp || pendingCopy === undefined) return;
    const before = this.copies ?? new Map<string, Copied<Value, Key>>();
    this.copies = pendingCopy;
    this.pendingCopy = undefined;
    if (this.hasListener) this.emitDifference(before, pendingCopy);
    this.hasOtherRevisions = false;
  }

  private apply(change: WatchedChange): void {
    const { key, op } = change;
    const copies = this.pendingCopy ?? (this.copies as Copies<Value, Key>);
    const name = mapKey(key);
    this.hasExpiringKeys ||= change.expiresAtMs > 0;
    if (op === 'put') copies.set(name, new Copied(change));
    else if (!copies.delete(name)) return;
    if (this.pendingCopy === undefined) this.emit(() => eventOf(this.codecs.wrapping, change));
  }

  /** Without a listener a value is decoded only when it is read. */
  private get hasListener(): boolean {
    return this.onChange !== undefined || this.onDecodeError !== undefined;
  }

  private emit(read: () => PutEvent<Value, Key> | GoneEvent<Key>): void {
    if (!this.hasListener) return;
    let event: ReturnType<typeof read>;
    try {
      event = read();
    } catch (error) {
      this.reportUndecodable(error as RingraftError);
      return;
    }
    this.onChange?.(event);
  }

  /**
   * Reports a change that a codec cannot decode. A program that stores what `onChange` gave it now has a stale value,
   * so it gets at least a warning.
   */
  private reportUndecodable(error: RingraftError): void {
    if (this.onDecodeError !== undefined) {
      this.onDecodeError(error);
    } else if (!this.hasWarned) {
      this.hasWarned = true;
      const advice = 'onChange is not called for such changes; the option onDecodeError reports each of them';
      process.emitWarning(`${error.message}. ${advice}`, 'RingraftWarning');
    }
  }

  private emitDifference(before: Copies<Value, Key>, now: Copies<Value, Key>): void {
    for (const [name, { revision }] of before) {
      if (now.has(name)) continue;
      this.emit(() => ({ type: 'delete', key: this.codecs.wrapping.key(Buffer.from(name, 'latin1')), revision }));
    }
    for (const [name, copied] of now) {
      // Leaderless buckets have no revisions, so any of their values may have changed.
      if (copied.revision > 0 && !this.hasOtherRevisions && before.get(name)?.revision === copied.revision) continue;
      this.emit(() => ({ type: 'put', ...copied.read(this.codecs.wrapping) }));
    }
  }

  /** Ends the copy, and returns the error that ended it first. */
  private end(error: unknown): unknown {
    this.failure ??= { error };
    this.reader.close();
    for (const { settle } of this.waiters) settle(this.failure.error);
    return this.failure.error;
  }

  private get completeCopy(): Copies<Value, Key> {
    if (this.failure !== undefined) throw this.failure.error;
    if (this.copies === undefined) {
      throw new RingraftError('BAD_REQUEST', 'the local replica is still loading: await its `ready` first');
    }
    return this.copies;
  }

  private find(key: Key): Copied<Value, Key> | undefined {
    const copied = this.completeCopy.get(mapKey(this.codecs.keyBytes(key)));
    return copied?.isExpired === true ? undefined : copied;
  }

  /**
   * Returns undefined if the key does not exist. Like all reads, it throws once the copy is closed or the bucket is
   * removed.
   */
  get(key: Key): CopiedEntry<Value, Key> | undefined {
    return this.find(key)?.read(this.codecs);
  }

  has(key: Key): boolean {
    return this.find(key) !== undefined;
  }

  get size(): number {
    const copies = this.completeCopy;
    if (!this.hasExpiringKeys) return copies.size;
    let size = 0;
    for (const { isExpired } of copies.values()) if (!isExpired) size++;
    return size;
  }

  /**
   * Iterates over all entries in no particular order. Throws for an undecodable one, unless there is an
   * `onDecodeError`.
   */
  *[Symbol.iterator](): Generator<CopiedEntry<Value, Key>> {
    for (const copied of this.completeCopy.values()) {
      if (copied.isExpired) continue;
      let entry: CopiedEntry<Value, Key>;
      try {
        entry = copied.read(this.codecs);
      } catch (error) {
        if (this.onDecodeError === undefined) throw error;
        continue;
      }
      yield entry;
    }
  }

  /**
   * Whether the copy is believed to be up to date. False while the cluster is unreachable or the copy is being
   * reloaded.
   */
  get isCurrent(): boolean {
    return this.failure === undefined && this.isCaughtUp && this.reader.isHeard;
  }

  /**
   * Resolves when the copy has everything that was written before the call, so that the reads after it are
   * linearizable.
   */
  async fresh(options: CallOptions = {}): Promise<void> {
    checkedOptions(options, known.fresh);
    const { timeout, signal } = options;
    const timeoutMs = timeout === undefined ? this.timeoutMs : millisecondsOf(timeout);
    if (signal?.aborted) throw abortedError(signal, 'no');
    await this.confirmed(timeoutMs, signal);
  }

  private confirmed(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) throw this.failure.error;
      const timer = systemClock.after(timeoutMs, () => {
        waiter.settle(
          new RingraftError(
            'TIMEOUT',
            `no node confirmed within ${timeoutMs} ms that the local replica is up to date; it may be stale. Retry, and check that the nodes are running`,
          ),
        );
      });
      const abort = (): void => waiter.settle(abortedError(signal as AbortSignal, 'no'));
      addAbortListener(signal, abort);
      const waiter: Waiter = {
        confirms: this.reader.confirm(),
        settle: (failure) => {
          timer.cancel();
          removeAbortListener(signal, abort);
          this.waiters.delete(waiter);
          if (failure === undefined) resolve();
          else reject(failure);
        },
      };
      this.waiters.add(waiter);
    });
  }

  /** Stops the watch. Reads then throw CLOSED. */
  async close(): Promise<void> {
    this.end(new RingraftError('CLOSED', 'the local replica was closed'));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
