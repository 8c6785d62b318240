/** A paged scan over the NATS API. The next page is prefetched while the current one is consumed. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  abortedWith,
  addAbortListener,
  addExpiries,
  boundsAfter,
  captureRange,
  checkSnapshotLevel,
  eagerly,
  type KeyClient,
  noticeTimeoutMs,
  type OpenSnapshots,
  outOfTime,
  removeAbortListener,
  type ScanBounds,
  type ScanItem,
  type ScanOptions,
  scanBounds,
  scanFilter,
  scanLimit,
  scanOptions,
  signalIn,
  timeLeft,
  toScanItem,
  withLifetimes,
} from '../core/index.js';
import { CancellableRead } from './cancellation.js';
import type { Exchange } from './exchange.js';
import type { Place } from './key-call.js';
import { besideOf, type Page, type PageRequest, ScanCall, SnapshotNoticeCall, withPrefixAdvice } from './scan-call.js';

/** The maximum number of items in a page, with values and with keys only. */
const pageItems = 1000;
const pageKeys = 5000;

export type PagesParts = {
  readonly bus: Bus;
  readonly exchange: Exchange;
  readonly snapshots: OpenSnapshots;
  /** The default timeout of a scan. */
  readonly timeoutMs: number;
  readonly client: Pick<KeyClient, 'batch' | 'get'>;
  readonly checkOpen: () => void;
  /** Throws NOT_FOUND for an invalid bucket name. */
  readonly placeOf: () => Place;
};

/** The longest prefix that the options guarantee for all keys of the scan. */
function commonPrefix(options: ScanOptions, { gte, lt }: ScanBounds): Buffer {
  const given = options.prefix && Buffer.from(options.prefix);
  const prefix = scanFilter(options)?.narrowed(given) ?? given;
  let length = 0;
  if (lt !== undefined) while (length < Math.min(gte.length, lt.length) && gte[length] === lt[length]) length++;
  return prefix !== undefined && prefix.length > length ? prefix : gte.subarray(0, length);
}

/** Yields the items in key order. Nothing is thrown or sent until the first item is requested. */
export const scanPages = (parts: PagesParts, options: ScanOptions): AsyncGenerator<ScanItem> =>
  eagerly(() => scan(parts, captureRange(options, scanOptions)));

async function* scan(parts: PagesParts, options: ScanOptions): AsyncGenerator<ScanItem> {
  if (options.withOver === true)
    throw new RingraftError('BAD_REQUEST', 'withOver is not supported by the NATS API; it requires the direct client');
  parts.checkOpen();
  const pages = new Pages(parts, options);
  const signal = signalIn(options);
  addAbortListener(signal, pages.end);
  try {
    if (options.snapshot !== true) return yield* itemsOf(pages);
    checkSnapshotLevel(options);
    yield* parts.snapshots.read(
      () => itemsOf(pages),
      (notice) => pages.tell(notice),
    );
  } finally {
    removeAbortListener(signal, pages.end);
    pages.end();
  }
}

async function* itemsOf(pages: Pages): AsyncGenerator<ScanItem> {
  for (let next = pages.fetch(); next !== undefined; ) {
    const page = await next;
    pages.noteLevel(page.level);
    next = pages.fetch();
    // Avoid an unhandled rejection if the caller stops in the middle of this page.
    next?.catch(() => {});
    for (const pair of page.pairs) yield toScanItem(pair);
  }
}

class Pages {
  private readonly place: Place;
  private bounds: ScanBounds | undefined;
  private readonly prefix: Buffer;
  private readonly filter: string | undefined;
  private readonly reverse: boolean;
  private readonly keysOnly: boolean;
  private consistency: PageRequest['consistency'];
  private level: Page['level'] | undefined;
  private left: number;
  private hasBegun = false;
  /** Undefined until the first page, and if that page was the last: the node has then released the snapshot. */
  private snapshotId: string | undefined;
  /** The request that takes the snapshot. */
  private opening: CancellableRead<Page> | undefined;
  private readonly ended = new AbortController();

  constructor(
    private readonly parts: PagesParts,
    private readonly options: ScanOptions,
  ) {
    this.place = parts.placeOf();
    this.bounds = scanBounds(options);
    this.left = scanLimit(options);
    this.prefix = this.bounds === undefined ? Buffer.alloc(0) : commonPrefix(options, this.bounds);
    this.filter = scanFilter(options)?.text;
    this.reverse = options.reverse ?? false;
    this.keysOnly = options.keysOnly ?? false;
    const { consistency } = options;
    // Any level other than `one` is served as linearizable.
    if (consistency) this.consistency = consistency === 'one' ? 'one' : 'linearizable';
  }

  noteLevel(level: Page['level']): void {
    if (level === this.level) return;
    this.level = level;
    this.options.onLevel?.(level);
  }

  /** Withdraws the request for the next page, and releases the snapshots of unanswered requests for the first. */
  readonly end = (): void => {
    this.opening?.end();
    this.ended.abort('the scan has ended');
  };

  async tell(notice: 'renew' | 'release'): Promise<void> {
    if (notice === 'release') this.end();
    const { parts, place, prefix, snapshotId } = this;
    if (snapshotId === undefined) return;
    await parts.exchange.ask(new SnapshotNoticeCall(place, prefix, snapshotId, notice), noticeTimeoutMs);
  }

  /** Requests the next page, or returns undefined at the end. The previous page must have arrived. */
  fetch(): Promise<Page> | undefined {
    const { bounds, left } = this;
    return bounds === undefined || left <= 0 ? undefined : this.page(bounds);
  }

  private async page(bounds: ScanBounds): Promise<Page> {
    const { reverse, options } = this;
    if ((options[timeLeft]?.() ?? 1) <= 0) throw outOfTime();
    const limit = Math.min(this.left, this.keysOnly ? pageKeys : pageItems);
    const page = await this.ask(bounds, limit, this.keysOnly).catch((error: unknown) => {
      if (!isRingraftError(error, 'TOO_LARGE') || this.keysOnly) throw error;
      return this.largeItem(bounds);
    });
    const { pairs, resumeAfter, level } = page;
    this.hasBegun = true;
    this.left -= pairs.length;
    this.bounds = resumeAfter === undefined ? undefined : boundsAfter(bounds, resumeAfter, reverse);
    // This page fell back to level `one`, so later pages do not wait for a leader either.
    if (level === 'one') this.consistency = 'one';
    if (options.withExpiry === true && options.snapshot !== true && !options[withLifetimes] && pairs.length > 0) {
      await addExpiries((asked) => this.parts.client.batch(this.place.bucket, asked), pairs, options);
    }
    return page;
  }

  private async ask(bounds: ScanBounds, limit: number, keysOnly: boolean): Promise<Page> {
    const { parts, reverse, consistency, options } = this;
    const { available, timeoutMs = parts.timeoutMs } = options;
    const asked: PageRequest = {
      bounds,
      prefix: this.prefix,
      filter: this.filter,
      reverse,
      keysOnly,
      limit,
      consistency,
      available: available ?? undefined,
      lifetimes: options[withLifetimes] === true,
      snapshot: options.snapshot === true ? (this.snapshotId ?? true) : undefined,
    };
    const forMs = this.hasBegun ? (options.stallTimeoutMs ?? timeoutMs) : timeoutMs;
    const page = await this.send(asked, forMs ?? parts.timeoutMs).catch((error: unknown) => {
      throw withPrefixAdvice(error);
    });
    this.snapshotId ??= page.snapshotId;
    return page;
  }

  private send(asked: PageRequest, timeoutMs: number): Promise<Page> {
    const { bus, exchange } = this.parts;
    const { signal } = this.ended;
    const call = new ScanCall(this.place, asked);
    if (asked.snapshot !== true || signal.aborted) return exchange.ask(call, timeoutMs, signal);
    this.opening?.end();
    this.opening = new CancellableRead(bus, this.place.prefix, call);
    // The response is awaited even after an abort, because a node of release 0.3 frees a snapshot only by its id.
    return exchange.ask(this.opening, timeoutMs);
  }

  /** The next item does not fit into a scan response, so this fetches its key and then reads its value with `get`. */
  private async largeItem(bounds: ScanBounds): Promise<Page> {
    const page = await this.ask(bounds, 1, true);
    const { place, parts } = this;
    const pairs: Page['pairs'] = [];
    for (const listed of page.pairs) {
      const { key } = listed;
      const found = await parts.client.get(place.bucket, key, {
        consistency: this.consistency ?? 'linearizable',
        ...abortedWith(this.options),
      });
      if (this.options.snapshot === true && found?.revision !== listed.revision) {
        const message =
          'a value is too large for a scan page and has changed since the snapshot was taken; scan again, or raise max_payload in NATS';
        throw new RingraftError('SNAPSHOT_LOST', message);
      }
      if (found === undefined) continue;
      const { value, revision, siblings } = found;
      pairs.push({ ...listed, value, revision, beside: besideOf(siblings) });
    }
    return { ...page, pairs };
  }
}
