/**
 * A copy in memory of a bucket, or of the keys that begin with a prefix, kept up to date by a watch.
 *
 * Invariants:
 * 1. Of a key nothing older is read than was read before.
 * 2. The copy is never empty for a while: where everything is told anew, another one grows beside it and takes its place when it is whole.
 */
import { checkedOptions, mapKey, RingraftError, systemClock } from '../../base/index.js';
import type { ChangeReader, ReadPage, WatchedChange } from '../api/index.js';
import { unlessAborted } from './aborting.js';
import type { Codecs } from './codecs.js';
import { type CallOptions, known, millisecondsOf, type ReplicatingOptions } from './options.js';
import { eventOf, type GoneEvent, type PutEvent } from './watch.js';

export type ReplicaOptions<Value, Key = string> = ReplicatingOptions<PutEvent<Value, Key> | GoneEvent<Key>, Key>;

/** What is stored under a key. */
export type CopiedEntry<Value, Key = string> = Omit<PutEvent<Value, Key>, 'type'>;

/** Read when somebody wants it: one that cannot be read spoils no other. */
class Copied<Value, Key> {
  private entry: CopiedEntry<Value, Key> | undefined;
  private change: WatchedChange | undefined;
  readonly revision: number;
  private readonly expiresAtMs: number;

  constructor(change: WatchedChange) {
    this.revision = change.revision;
    this.expiresAtMs = change.expiresAtMs;
    // The bytes of a whole answer would stay for one value.
    this.change = { ...change, key: Buffer.from(change.key), value: Buffer.from(change.value ?? '') };
  }

  /** Its time is over before the cluster has come to remove it: nobody reads it any more. */
  get isOver(): boolean {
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
  /** Resolves when the copy is whole. */
  readonly ready: Promise<void>;
  private copies: Copies<Value, Key> | undefined;
  /** What is told anew. */
  private growing: Copies<Value, Key> | undefined = new Map();
  private readonly waiters = new Set<Waiter>();
  private isCaughtUp = false;
  /** What is told anew is of another history, where a key may have another value under the same revision. */
  private hasOtherRevisions = false;
  /** Some key had a time to live. */
  private hasMortals = false;
  private failure: { readonly error: unknown } | undefined;
  private readonly onChange: ReplicaOptions<Value, Key>['onChange'];
  private readonly onDecodeError: ReplicaOptions<Value, Key>['onDecodeError'];
  private hasWarned = false;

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
    // Whoever reads is told.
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
    if (isReset) this.growing = new Map();
    for (const change of changes) this.apply(change);
    this.isCaughtUp = isCaughtUp;
    const { growing } = this;
    if (!isCaughtUp || growing === undefined) return;
    const before = this.copies ?? new Map<string, Copied<Value, Key>>();
    this.copies = growing;
    this.growing = undefined;
    if (this.hasListener) this.tellDifference(before, growing);
    this.hasOtherRevisions = false;
  }

  private apply(change: WatchedChange): void {
    const { key, op } = change;
    const copies = this.growing ?? (this.copies as Copies<Value, Key>);
    const name = mapKey(key);
    this.hasMortals ||= change.expiresAtMs > 0;
    if (op === 'put') copies.set(name, new Copied(change));
    else if (!copies.delete(name)) return;
    if (this.growing === undefined) this.tell(() => eventOf(this.codecs.wrapping, change));
  }

  /** Without a listener a value is decoded only when it is read. */
  private get hasListener(): boolean {
    return this.onChange !== undefined || this.onDecodeError !== undefined;
  }

  private tell(read: () => PutEvent<Value, Key> | GoneEvent<Key>): void {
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

  /** A program that keeps what `onChange` gave it now holds a stale value, so it gets a warning at least. */
  private reportUndecodable(error: RingraftError): void {
    if (this.onDecodeError !== undefined) {
      this.onDecodeError(error);
    } else if (!this.hasWarned) {
      this.hasWarned = true;
      const advice = 'onChange is not called for such changes; the option onDecodeError reports each of them';
      process.emitWarning(`${error.message}. ${advice}`, 'RingraftWarning');
    }
  }

  private tellDifference(before: Copies<Value, Key>, now: Copies<Value, Key>): void {
    for (const [name, { revision }] of before) {
      if (now.has(name)) continue;
      this.tell(() => ({ type: 'delete', key: this.codecs.wrapping.key(Buffer.from(name, 'latin1')), revision }));
    }
    for (const [name, copied] of now) {
      // Leaderless buckets have no revisions: any value may be another one.
      if (copied.revision > 0 && !this.hasOtherRevisions && before.get(name)?.revision === copied.revision) continue;
      this.tell(() => ({ type: 'put', ...copied.read(this.codecs.wrapping) }));
    }
  }

  /** Why it ended first. */
  private end(error: unknown): unknown {
    this.failure ??= { error };
    this.reader.close();
    for (const { settle } of this.waiters) settle(this.failure.error);
    return this.failure.error;
  }

  private get whole(): Copies<Value, Key> {
    if (this.failure !== undefined) throw this.failure.error;
    if (this.copies === undefined) {
      throw new RingraftError('BAD_REQUEST', 'the copy is not whole yet: await its `ready` first');
    }
    return this.copies;
  }

  private find(key: Key): Copied<Value, Key> | undefined {
    const copied = this.whole.get(mapKey(this.codecs.keyBytes(key)));
    return copied?.isOver === true ? undefined : copied;
  }

  /** undefined: there is no such key. As all reads it throws once the copy is closed, or the bucket gone. */
  get(key: Key): CopiedEntry<Value, Key> | undefined {
    return this.find(key)?.read(this.codecs);
  }

  has(key: Key): boolean {
    return this.find(key) !== undefined;
  }

  get size(): number {
    const copies = this.whole;
    if (!this.hasMortals) return copies.size;
    let size = 0;
    for (const { isOver } of copies.values()) if (!isOver) size++;
    return size;
  }

  /** All entries, in no order. Throws for an undecodable one, unless `onDecodeError` has reported it. */
  *[Symbol.iterator](): Generator<CopiedEntry<Value, Key>> {
    for (const copied of this.whole.values()) {
      if (copied.isOver) continue;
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

  /** As far as is known nothing is missing. False while the cluster cannot be reached, or tells everything anew. */
  get isCurrent(): boolean {
    return this.failure === undefined && this.isCaughtUp && this.reader.isHeard;
  }

  /** Resolves when the copy has everything that was written before the call: reads behind it are linearizable. */
  async fresh(options: CallOptions = {}): Promise<void> {
    checkedOptions(options, known.fresh);
    const { timeout, signal } = options;
    const timeoutMs = timeout === undefined ? this.timeoutMs : millisecondsOf(timeout);
    await unlessAborted(signal, 'no', () => this.confirmed(timeoutMs));
  }

  private confirmed(timeoutMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) throw this.failure.error;
      const timer = systemClock.after(timeoutMs, () => {
        waiter.settle(new RingraftError('TIMEOUT', `nobody said within ${timeoutMs} ms that the copy is up to date`));
      });
      const waiter: Waiter = {
        confirms: this.reader.confirm(),
        settle: (failure) => {
          timer.cancel();
          this.waiters.delete(waiter);
          if (failure === undefined) resolve();
          else reject(failure);
        },
      };
      this.waiters.add(waiter);
    });
  }

  /** Reads throw CLOSED from here on. */
  async close(): Promise<void> {
    this.end(new RingraftError('CLOSED', 'the copy was closed'));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
