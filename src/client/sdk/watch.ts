/** The SDK's watch: a bucket's changes as events, with keys and values in the program's own types. */
import { RingraftError } from '../../base/index.js';
import { addAbortListener, removeAbortListener, scanFilter } from '../../protocol/calls/index.js';
import {
  type ChangePage,
  type ChangeReader,
  type ResetReason,
  type RevisionGap,
  type WatchedChange,
  type WatchedKeyRange,
  WatchPosition,
} from '../api/index.js';
import { type ErrorContext, withErrorContext } from '../core/index.js';
import type { Codecs } from './codecs.js';
import type { WatchOptions } from './options.js';

export type PutEvent<Value, Key = string> = {
  readonly type: 'put';
  readonly key: Key;
  readonly value: Value;
  /** 0 in leaderless buckets, which have no revisions. */
  readonly revision: number;
  /** The expiry time in milliseconds since 1970, if the key has a TTL. */
  readonly expiresAtMs?: number;
  /** Leaderless buckets: all concurrent values, if there are several. */
  readonly siblings?: readonly Value[];
  /** Ordered buckets: the watch may lack changes at these revisions, because the history no longer retains them. */
  readonly gap?: RevisionGap;
};

/** A key was deleted, or its TTL has expired. */
export type GoneEvent<Key = string> = {
  readonly type: 'delete' | 'expire';
  readonly key: Key;
  readonly revision: number;
  /** As in `PutEvent`. */
  readonly gap?: RevisionGap;
};

export type ResetEvent = { readonly type: 'reset'; readonly reason?: ResetReason };

export type WatchEvent<Value, Key = string> =
  | PutEvent<Value, Key>
  | GoneEvent<Key>
  /** All existing entries have been reported. Later events are changes. */
  | { readonly type: 'caughtUp' }
  /** Discard all earlier events: every entry is reported again, followed by another `caughtUp`. */
  | ResetEvent;

/** Throws BAD_REQUEST for invalid options. */
export function watchTargetOf<Key>(
  bucket: string,
  { prefix, key, filter: patterns }: Pick<WatchOptions<Key>, 'prefix' | 'key' | 'filter'>,
  codecs: Codecs<unknown, Key>,
): WatchedKeyRange {
  if ((prefix !== undefined || patterns !== undefined) && key !== undefined) {
    const conflictingOption = prefix === undefined ? 'filter' : 'prefix';
    throw new RingraftError('BAD_REQUEST', `the option ${conflictingOption} cannot be combined with key`);
  }
  const keyOrPrefix = key ?? prefix;
  const prefixBytes = keyOrPrefix === undefined ? Buffer.alloc(0) : codecs.keyBytes(keyOrPrefix);
  const filter = patterns === undefined ? undefined : scanFilter({ filter: patterns });
  if (filter === undefined) return { bucket, prefix: prefixBytes, isExact: key !== undefined };
  // A login that is limited to some keys must name their prefix in the subject.
  return { bucket, prefix: filter.narrowPrefix(prefixBytes), isExact: false, filter: filter.text };
}

type Step = WatchedChange | ResetEvent | { readonly type: 'caughtUp' };

/** Nodes accept a revision in place of a token. */
function startTokenOf({ since, afterRevision }: Pick<WatchOptions, 'since' | 'afterRevision'>): string | undefined {
  if (afterRevision === undefined) return since;
  const refusal = (reason: string) =>
    new RingraftError('BAD_REQUEST', `"afterRevision" ${reason}`, { fields: { option: 'afterRevision' } });
  if (since !== undefined) throw refusal('cannot be combined with "since"');
  if (!Number.isSafeInteger(afterRevision) || afterRevision < 0) throw refusal('must be a non-negative integer');
  return String(afterRevision);
}

/**
 * An async iterator of watch events. It never ends by itself, and fetches nothing until the next event is requested.
 *
 * A key or value that its codec cannot decode ends the loop with an error that names the key, unless there is an
 * `onDecodeError`. Another loop over the same watch continues after that change, and so does a new watch from `since`.
 */
export class Watch<Value, Key = string> implements AsyncIterableIterator<WatchEvent<Value, Key>> {
  private pendingEvents: readonly Step[] = [];
  private nextEventIndex = 0;
  /** The page that `pendingEvents` came from. */
  private page: ChangePage | undefined;
  private readonly position: WatchPosition;
  private readonly reader: ChangeReader;
  private readonly signal: AbortSignal | undefined;
  private readonly onDecodeError: WatchOptions['onDecodeError'];
  private isCaughtUp = false;
  private isClosed = false;
  /** The error that has ended the watch. */
  private failure: unknown;
  /** Serializes concurrent calls of `next`, so that they get the events in order. */
  private previousNext: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(
    private readonly codecs: Codecs<Value, Key>,
    openReader: (since: string | undefined) => ChangeReader,
    options: WatchOptions<Key>,
    private readonly errorContext: ErrorContext,
  ) {
    const { signal, onDecodeError } = options;
    this.position = new WatchPosition(startTokenOf(options));
    this.reader = openReader(this.position.nodeToken);
    this.signal = signal;
    this.onDecodeError = onDecodeError;
    if (signal?.aborted === true) this.close();
    else addAbortListener(signal, this.close);
  }

  /**
   * The resume token for the events yielded so far. Store it after handling an event, and pass it to a later watch to
   * continue there. The events of one page share a token, so some are repeated after a stop in the middle of a page. A
   * change that was reported as undecodable is not repeated. After a stop in the first page of the existing entries, the
   * later watch may begin with a `reset`.
   */
  get since(): string | undefined {
    return this.position.since;
  }

  async next(): Promise<IteratorResult<WatchEvent<Value, Key>, undefined>> {
    const next = this.previousNext.then(() => this.nextEvent());
    this.previousNext = next.catch(() => {});
    try {
      return await next;
    } catch (error) {
      throw error === this.failure ? withErrorContext(error, this.errorContext) : error;
    }
  }

  async return(): Promise<IteratorResult<WatchEvent<Value, Key>, undefined>> {
    this.close();
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  private async nextEvent(): Promise<IteratorResult<WatchEvent<Value, Key>, undefined>> {
    while (!this.isClosed) {
      const step = this.pendingEvents[this.nextEventIndex];
      if (step === undefined) {
        await this.readPage();
        continue;
      }
      try {
        return { done: false, value: this.consumeAndDecode(step) };
      } catch (error) {
        if (this.onDecodeError === undefined) throw error;
        await this.onDecodeError(error as RingraftError);
      }
    }
    return { done: true, value: undefined };
  }

  private async readPage(): Promise<void> {
    try {
      const page = await this.reader.next();
      if (this.isClosed) return;
      const changes = this.position.beginPage(page);
      const { reset } = this.position;
      if (reset !== undefined) this.isCaughtUp = false;
      const hasJustCaughtUp = page.isCaughtUp && !this.isCaughtUp;
      if (hasJustCaughtUp) this.isCaughtUp = true;
      this.pendingEvents = [
        ...(reset ? [{ type: 'reset', ...reset } as const] : []),
        ...changes,
        ...(hasJustCaughtUp ? [{ type: 'caughtUp' } as const] : []),
      ];
      this.nextEventIndex = 0;
      this.page = page;
      this.endPageIfConsumed();
    } catch (error) {
      if (this.isClosed) return;
      this.close();
      this.failure = error;
      throw error;
    }
  }

  /** Advances past the step, even if it cannot be decoded. */
  private consumeAndDecode(step: Step): WatchEvent<Value, Key> {
    this.nextEventIndex++;
    try {
      if (!('key' in step)) return step;
      const event = eventOf(this.codecs, step);
      const gap = this.position.takeGap();
      return gap === undefined ? event : { ...event, gap };
    } catch (error) {
      if ('key' in step) this.position.skipChange(step);
      throw error;
    } finally {
      this.endPageIfConsumed();
    }
  }

  private endPageIfConsumed(): void {
    if (this.page !== undefined && this.nextEventIndex === this.pendingEvents.length) this.position.endPage(this.page);
  }

  private readonly close = (): void => {
    this.isClosed = true;
    removeAbortListener(this.signal, this.close);
    this.reader.close();
  };
}

/** Throws a `RingraftError` that names the key if a codec cannot decode the change. */
export function eventOf<Value, Key>(
  codecs: Codecs<Value, Key>,
  change: WatchedChange,
): PutEvent<Value, Key> | GoneEvent<Key> {
  const { op, key, revision, expiresAtMs } = change;
  if (op !== 'put') return { type: op === 'del' ? 'delete' : op, key: codecs.key(key), revision };
  return { type: op, ...codecs.entry(change), revision, ...(expiresAtMs > 0 ? { expiresAtMs } : {}) };
}
