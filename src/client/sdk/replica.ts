/**
 * An in-memory copy of a bucket, or of the keys with a prefix, kept up to date by a watch.
 *
 * Invariants:
 * 1. Reads of a key are monotonic: they never return an older value than before.
 * 2. The copy is never temporarily empty. After a reset, a new copy is built next to it and replaces it when it is
 *    complete.
 * 3. Keys expire by the cluster's clock. The program's own may be far off.
 */
import {
  bytesToMapKey,
  checkedOptions,
  guardCallback,
  isRingraftError,
  messageOf,
  type RemoteClock,
  RingraftError,
  systemClock,
} from '../../base/index.js';
import { abortedError, addAbortListener, removeAbortListener } from '../../protocol/calls/index.js';
import type { ChangeReader, ReadPage, WatchedChange } from '../api/index.js';
import {
  addErrorContext,
  type ErrorContext,
  type FailFast,
  reportInBackground,
  withErrorContext,
} from '../core/index.js';
import type { Codecs } from './codecs.js';
import { acceptedOptions, type CallOptions, millisecondsOf, type ReplicatingOptions } from './options.js';
import { eventOf, type GoneEvent, type PutEvent } from './watch.js';

export type ReplicaOptions<Value, Key = string> = ReplicatingOptions<PutEvent<Value, Key> | GoneEvent<Key>, Key>;

/** A key with its value and metadata in a `Replica`. */
export type CopiedEntry<Value, Key = string> = Omit<PutEvent<Value, Key>, 'type'>;

/** An entry that is decoded on first use, so that an undecodable one does not affect the others. */
class LazyReplicaEntry<Value, Key> {
  private entry: CopiedEntry<Value, Key> | undefined;
  private change: WatchedChange | undefined;
  readonly revision: number;
  readonly expiresAtMs: number;

  constructor(change: WatchedChange) {
    this.revision = change.revision;
    this.expiresAtMs = change.expiresAtMs;
    // Copy the bytes, so that one value does not retain the buffer of a whole response.
    this.change = { ...change, key: Buffer.from(change.key), value: Buffer.from(change.value ?? '') };
  }

  /** Whether the TTL has passed. The entry is then hidden, even before the cluster removes it. */
  isExpiredBy(clusterClock: RemoteClock): boolean {
    return this.expiresAtMs > 0 && this.expiresAtMs <= clusterClock.wallMs();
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

type ReplicaEntries<Value, Key> = Map<string, LazyReplicaEntry<Value, Key>>;

/** `name` is the key in `ReplicaEntries`, for the report of a failure. */
type GuardedListener<Event> = (event: Event, name: string) => void;

type FreshnessWaiter = { readonly requiredConfirms: number; readonly settle: (failure?: unknown) => void };

export class Replica<Value, Key = string> implements Iterable<CopiedEntry<Value, Key>> {
  private readonly readyPromise: Promise<void>;
  private isReadyObserved = false;
  private entries: ReplicaEntries<Value, Key> | undefined;
  /** The copy that is being built, at the start or after a reset. */
  private pendingEntries: ReplicaEntries<Value, Key> | undefined = new Map();
  private readonly freshnessWaiters = new Set<FreshnessWaiter>();
  private isCaughtUp = false;
  /**
   * Whether the bucket has diverged or was replaced since the old copy, so that the same revision of a key may have
   * another value in the new copy.
   */
  private revisionsDiverged = false;
  /** Whether any key has had a TTL. */
  private hasExpiringKeys = false;
  private failure: { readonly error: unknown } | undefined;
  private readonly onChange: GuardedListener<PutEvent<Value, Key> | GoneEvent<Key>> | undefined;
  private readonly onDecodeError: GuardedListener<RingraftError> | undefined;
  private hasWarnedOfUndecodable = false;

  /** @internal */
  constructor(
    private readonly codecs: Codecs<Value, Key>,
    private readonly reader: ChangeReader,
    private readonly clusterClock: RemoteClock,
    private readonly timeoutMs: number,
    { onChange, onDecodeError }: ReplicaOptions<Value, Key>,
    private readonly errorContext: ErrorContext,
    private readonly failFast?: FailFast,
  ) {
    this.onChange = onChange && this.guardListener('onChange', onChange);
    this.onDecodeError = onDecodeError && this.guardListener('onDecodeError', onDecodeError);
    this.readyPromise = new Promise((resolve, reject) => {
      this.runWatchLoop(resolve).catch((error: unknown) => reject(this.onWatchEnded(error)));
    });
    // Avoid an unhandled rejection. Reads throw the same error.
    this.readyPromise.catch(() => {});
  }

  /** Resolves when the initial copy is complete. */
  get ready(): Promise<void> {
    this.isReadyObserved = true;
    return this.readyPromise;
  }

  static {
    addErrorContext(Replica.prototype, ['fresh'], ({ errorContext }) => errorContext);
  }

  /** A program that only uses `onChange` would not notice the end, so it is reported unless the program caused or awaits it. */
  private onWatchEnded(cause: unknown): unknown {
    const isAwaited = this.isReadyObserved && this.entries === undefined;
    if (this.failure === undefined && !isAwaited && !isRingraftError(cause, 'CLOSED')) {
      const code = isRingraftError(cause) ? cause.code : 'CLOSED';
      reportInBackground(
        new RingraftError(code, `a local replica has stopped: ${messageOf(cause)}`, { cause }),
        this.errorContext,
      );
    }
    return this.stopWithError(withErrorContext(cause, this.errorContext));
  }

  private async runWatchLoop(onReady: () => void): Promise<never> {
    for (;;) {
      const page = await this.reader.next();
      this.hasExpiringKeys ||= page.changes.some(({ expiresAtMs }) => expiresAtMs > 0);
      const synchronization = this.hasExpiringKeys ? this.clusterClock.synchronize() : undefined;
      if (synchronization !== undefined) await synchronization;
      if (this.failure !== undefined) throw this.failure.error;
      this.applyPage(page);
      if (this.entries !== undefined) onReady();
      for (const waiter of this.freshnessWaiters) if (waiter.requiredConfirms <= page.confirms) waiter.settle();
    }
  }

  private applyPage({ changes, isCaughtUp, isReset, resetReason }: ReadPage): void {
    this.revisionsDiverged ||= resetReason === 'diverged' || resetReason === 'replaced';
    if (isReset) this.pendingEntries = new Map();
    for (const change of changes) this.apply(change);
    this.isCaughtUp = isCaughtUp;
    const { pendingEntries } = this;
    if (!isCaughtUp || pendingEntries === undefined) return;
    const oldEntries = this.entries ?? new Map<string, LazyReplicaEntry<Value, Key>>();
    this.entries = pendingEntries;
    this.pendingEntries = undefined;
    if (this.hasListener) this.emitDifference(oldEntries, pendingEntries);
    this.revisionsDiverged = false;
  }

  private apply(change: WatchedChange): void {
    const { key, op } = change;
    const entries = this.pendingEntries ?? (this.entries as ReplicaEntries<Value, Key>);
    const name = bytesToMapKey(key);
    if (op === 'put') entries.set(name, new LazyReplicaEntry(change));
    else if (!entries.delete(name)) return;
    if (this.pendingEntries === undefined) this.emit(name, () => eventOf(this.codecs.withWrappedErrors, change));
  }

  /** Without a listener a value is decoded only when it is read. */
  private get hasListener(): boolean {
    return this.onChange !== undefined || this.onDecodeError !== undefined;
  }

  private emit(name: string, read: () => PutEvent<Value, Key> | GoneEvent<Key>): void {
    if (!this.hasListener) return;
    let event: ReturnType<typeof read>;
    try {
      event = read();
    } catch (error) {
      if (this.onDecodeError === undefined) this.reportUndecodable(error as RingraftError);
      else this.onDecodeError(error as RingraftError, name);
      return;
    }
    this.onChange?.(event, name);
  }

  private guardListener<Event>(option: string, listener: (event: Event) => unknown): GuardedListener<Event> {
    return guardCallback(
      `${option} of a local replica of bucket ${this.errorContext.bucket}`,
      (event: Event, _name: string) => listener(event),
      (error, [, name]) => reportInBackground(error, { ...this.errorContext, key: Buffer.from(name, 'latin1') }),
    );
  }

  /**
   * Reports a change that a codec cannot decode. A program that stores what `onChange` gave it now has a stale value,
   * so it gets at least a warning.
   */
  private reportUndecodable(error: RingraftError): void {
    if (this.hasWarnedOfUndecodable) return;
    this.hasWarnedOfUndecodable = true;
    const advice = 'onChange is not called for such changes; the option onDecodeError reports each of them';
    reportInBackground(new RingraftError(error.code, `${error.message}. ${advice}`, error), this.errorContext);
  }

  private emitDifference(oldEntries: ReplicaEntries<Value, Key>, newEntries: ReplicaEntries<Value, Key>): void {
    for (const [name, { revision }] of oldEntries) {
      if (newEntries.has(name)) continue;
      this.emit(name, () => ({
        type: 'delete',
        key: this.codecs.withWrappedErrors.key(Buffer.from(name, 'latin1')),
        revision,
      }));
    }
    for (const [name, lazyEntry] of newEntries) {
      // Leaderless buckets have no revisions, so any of their values may have changed.
      if (lazyEntry.revision > 0 && !this.revisionsDiverged && oldEntries.get(name)?.revision === lazyEntry.revision)
        continue;
      this.emit(name, () => ({ type: 'put', ...lazyEntry.read(this.codecs.withWrappedErrors) }));
    }
  }

  /** Ends the copy, and returns the error that ended it first. */
  private stopWithError(error: unknown): unknown {
    this.failure ??= { error };
    this.reader.close();
    for (const { settle } of this.freshnessWaiters) settle(this.failure.error);
    return this.failure.error;
  }

  private get loadedEntries(): ReplicaEntries<Value, Key> {
    if (this.failure !== undefined) throw this.failure.error;
    if (this.entries === undefined) {
      throw new RingraftError('BAD_REQUEST', 'the local replica is still loading: await its `ready` first');
    }
    return this.entries;
  }

  private find(key: Key): LazyReplicaEntry<Value, Key> | undefined {
    const lazyEntry = this.loadedEntries.get(bytesToMapKey(this.codecs.keyBytes(key)));
    return lazyEntry?.isExpiredBy(this.clusterClock) === true ? undefined : lazyEntry;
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
    const entries = this.loadedEntries;
    if (!this.hasExpiringKeys) return entries.size;
    const wallMs = this.clusterClock.wallMs();
    let size = 0;
    for (const { expiresAtMs } of entries.values()) if (expiresAtMs === 0 || expiresAtMs > wallMs) size++;
    return size;
  }

  /**
   * Iterates over all entries in no particular order. Throws for an undecodable one, unless there is an
   * `onDecodeError`.
   */
  *[Symbol.iterator](): Generator<CopiedEntry<Value, Key>> {
    for (const lazyEntry of this.loadedEntries.values()) {
      if (lazyEntry.isExpiredBy(this.clusterClock)) continue;
      let entry: CopiedEntry<Value, Key>;
      try {
        entry = lazyEntry.read(this.codecs);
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
    return this.failure === undefined && this.isCaughtUp && this.reader.isInContactWithLeaders;
  }

  /**
   * Resolves when the copy has everything that was written before the call, so that the reads after it are
   * linearizable.
   */
  async fresh(options: CallOptions = {}): Promise<void> {
    checkedOptions(options, acceptedOptions.fresh);
    const { timeout, signal } = options;
    const timeoutMs = timeout === undefined ? this.timeoutMs : millisecondsOf(timeout);
    if (signal?.aborted) throw abortedError(signal, 'no');
    const confirm = () => this.waitForConfirmation(timeoutMs, signal);
    // The confirmation is a request of the watch, which continues anyway.
    await (this.failFast?.read(confirm, () => {}) ?? confirm());
  }

  private waitForConfirmation(timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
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
      const waiter: FreshnessWaiter = {
        requiredConfirms: this.reader.requestCatchUpCheck(),
        settle: (failure) => {
          timer.cancel();
          removeAbortListener(signal, abort);
          this.freshnessWaiters.delete(waiter);
          if (failure === undefined) resolve();
          else reject(failure);
        },
      };
      this.freshnessWaiters.add(waiter);
    });
  }

  /** Stops the watch. Reads then throw CLOSED. */
  async close(): Promise<void> {
    this.stopWithError(new RingraftError('CLOSED', 'the local replica was closed'));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
