/** A paged scan over the NATS API. The next page is prefetched while the current one is consumed. */
import { type Clock, isRingraftError, RingraftError } from '../../../base/index.js';
import {
  abortSignalOf,
  addAbortListener,
  boundsAfter,
  CallDeadline,
  checkSnapshotLevel,
  copyCheckedRangeOptions,
  inheritAbortSignal,
  type OpenSnapshots,
  removeAbortListener,
  renewOrReleaseTimeoutMs,
  type ScanBounds,
  type ScanItem,
  type ScanOptions,
  scanBounds,
  scanFilter,
  scanLimit,
  scanOptions,
  scanTimeoutError,
  startEagerly,
  timeLeft,
  toScanItem,
} from '../../../protocol/calls/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import type { KeyClient } from '../../core/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { CancellableRead } from '../cancellation.js';
import type { Exchange } from '../exchange/exchange.js';
import {
  ScanCall,
  type ScanPageParameters,
  type ScanResponsePage,
  SnapshotRenewOrReleaseCall,
  toWireSiblings,
  withPrefixAdvice,
} from './scan-call.js';

/** The maximum number of items in a page, with values and with keys only. */
const maxPageItems = 1000;
const maxPageKeys = 5000;

export type ScanPagerDeps = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly exchange: Exchange;
  readonly snapshots: OpenSnapshots;
  /** The default timeout of a scan. */
  readonly timeoutMs: number;
  readonly client: Pick<KeyClient, 'get'>;
  readonly checkOpen: () => void;
  /** Throws NOT_FOUND for an invalid bucket name. */
  readonly getBucketTarget: () => ApiBucketTarget;
};

/** The longest prefix that the options guarantee for all keys of the scan. */
function commonPrefix(options: ScanOptions, { gte, lt }: ScanBounds): Buffer {
  const requestedPrefix = options.prefix && Buffer.from(options.prefix);
  const prefix = scanFilter(options)?.narrowPrefix(requestedPrefix) ?? requestedPrefix;
  let length = 0;
  if (lt !== undefined) while (length < Math.min(gte.length, lt.length) && gte[length] === lt[length]) length++;
  return prefix !== undefined && prefix.length > length ? prefix : gte.subarray(0, length);
}

/** Yields the items in key order. Nothing is thrown or sent until the first item is requested. */
export const scanPages = (deps: ScanPagerDeps, options: ScanOptions): AsyncGenerator<ScanItem> =>
  startEagerly(() => scan(deps, copyCheckedRangeOptions(options, scanOptions)));

async function* scan(deps: ScanPagerDeps, options: ScanOptions): AsyncGenerator<ScanItem> {
  if (options.withOver === true)
    throw new RingraftError('BAD_REQUEST', 'withOver is not supported by the NATS API; it requires the direct client');
  deps.checkOpen();
  const pager = new ScanPager(deps, options);
  const signal = abortSignalOf(options);
  addAbortListener(signal, pager.end);
  try {
    if (options.snapshot !== true) return yield* iterateItems(pager);
    checkSnapshotLevel(options);
    yield* deps.snapshots.read(
      () => iterateItems(pager),
      (notice) => pager.renewOrReleaseSnapshot(notice),
    );
  } finally {
    removeAbortListener(signal, pager.end);
    pager.end();
  }
}

async function* iterateItems(pager: ScanPager): AsyncGenerator<ScanItem> {
  for (let nextPage = pager.fetchNext(); nextPage !== undefined;) {
    const page = await nextPage;
    pager.reportLevel(page.level);
    nextPage = pager.fetchNext();
    // Avoid an unhandled rejection if the caller stops in the middle of this page.
    nextPage?.catch(() => {});
    for (const pair of page.pairs) yield toScanItem(pair);
  }
}

class ScanPager {
  private readonly target: ApiBucketTarget;
  private bounds: ScanBounds | undefined;
  private readonly prefix: Buffer;
  private readonly filter: string | undefined;
  private readonly reverse: boolean;
  private readonly keysOnly: boolean;
  private consistency: ScanPageParameters['consistency'];
  private level: ScanResponsePage['level'] | undefined;
  private remainingItems: number;
  private readonly firstPageDeadline: CallDeadline;
  private hasStarted = false;
  /** Undefined until the first page, and if that page was the last: the node has then released the snapshot. */
  private snapshotId: string | undefined;
  /** The request that takes the snapshot. */
  private snapshotRead: CancellableRead<ScanResponsePage> | undefined;
  private readonly abortController = new AbortController();

  constructor(
    private readonly deps: ScanPagerDeps,
    private readonly options: ScanOptions,
  ) {
    this.target = deps.getBucketTarget();
    this.firstPageDeadline = new CallDeadline(deps.clock, options.timeoutMs ?? deps.timeoutMs);
    this.bounds = scanBounds(options);
    this.remainingItems = scanLimit(options);
    this.prefix = this.bounds === undefined ? Buffer.alloc(0) : commonPrefix(options, this.bounds);
    this.filter = scanFilter(options)?.text;
    this.reverse = options.reverse ?? false;
    this.keysOnly = options.keysOnly ?? false;
    const { consistency } = options;
    // Any level other than `one` is served as linearizable.
    if (consistency) this.consistency = consistency === 'one' ? 'one' : 'linearizable';
  }

  reportLevel(level: ScanResponsePage['level']): void {
    if (level === this.level) return;
    this.level = level;
    this.options.onLevel?.(level);
  }

  /** Withdraws the request for the next page, and releases the snapshots of unanswered requests for the first. */
  readonly end = (): void => {
    this.snapshotRead?.end();
    this.abortController.abort('the scan has ended');
  };

  async renewOrReleaseSnapshot(notice: 'renew' | 'release'): Promise<void> {
    if (notice === 'release') this.end();
    const { deps, target, prefix, snapshotId } = this;
    if (snapshotId === undefined) return;
    await deps.exchange.request(
      new SnapshotRenewOrReleaseCall(target, prefix, snapshotId, notice),
      renewOrReleaseTimeoutMs,
    );
  }

  /** Requests the next page, or returns undefined at the end. The previous page must have arrived. */
  fetchNext(): Promise<ScanResponsePage> | undefined {
    const { bounds, remainingItems } = this;
    return bounds === undefined || remainingItems <= 0 ? undefined : this.fetchPage(bounds);
  }

  private async fetchPage(bounds: ScanBounds): Promise<ScanResponsePage> {
    const { reverse, options } = this;
    if ((options[timeLeft]?.() ?? 1) <= 0) throw scanTimeoutError();
    const limit = Math.min(this.remainingItems, this.keysOnly ? maxPageKeys : maxPageItems);
    const page = await this.requestPage(bounds, limit, this.keysOnly).catch((error: unknown) => {
      if (!isRingraftError(error, 'TOO_LARGE') || this.keysOnly) throw error;
      return this.fetchLargeItem(bounds);
    });
    const { pairs, resumeAfter, level } = page;
    this.remainingItems -= pairs.length;
    this.bounds = resumeAfter === undefined ? undefined : boundsAfter(bounds, resumeAfter, reverse);
    // This page fell back to level `one`, so later pages do not wait for a leader either.
    if (level === 'one') this.consistency = 'one';
    this.hasStarted = true;
    return page;
  }

  /** The requests for the first page share one deadline. After that page, every response counts as progress. */
  private nextRequestMs(): number {
    const { timeoutMs, nextStepMs } = this.firstPageDeadline;
    return this.hasStarted ? (this.options.stallTimeoutMs ?? timeoutMs) : nextStepMs();
  }

  private async requestPage(bounds: ScanBounds, limit: number, keysOnly: boolean): Promise<ScanResponsePage> {
    const { reverse, consistency, options } = this;
    const { available } = options;
    const request: ScanPageParameters = {
      bounds,
      prefix: this.prefix,
      filter: this.filter,
      reverse,
      keysOnly,
      limit,
      consistency,
      available: available ?? undefined,
      lifetimes: options.withExpiry === true,
      snapshot: options.snapshot === true ? (this.snapshotId ?? true) : undefined,
    };
    const page = await this.send(request, this.nextRequestMs()).catch((error: unknown) => {
      throw withPrefixAdvice(error);
    });
    this.snapshotId ??= page.snapshotId;
    return page;
  }

  private send(request: ScanPageParameters, timeoutMs: number): Promise<ScanResponsePage> {
    const { bus, exchange } = this.deps;
    const { signal } = this.abortController;
    const call = new ScanCall(this.target, request);
    if (request.snapshot !== true || signal.aborted) return exchange.request(call, timeoutMs, signal);
    this.snapshotRead?.end();
    this.snapshotRead = new CancellableRead(bus, this.target.prefix, call);
    // The response is awaited even after an abort, because only its id frees the snapshot if the cancellation is lost.
    return exchange.request(this.snapshotRead, timeoutMs);
  }

  /** The next item does not fit into a scan response, so this fetches its key and then reads its value with `get`. */
  private async fetchLargeItem(bounds: ScanBounds): Promise<ScanResponsePage> {
    const page = await this.requestPage(bounds, 1, true);
    const { target, deps } = this;
    const pairs: ScanResponsePage['pairs'] = [];
    for (const listedPair of page.pairs) {
      const { key } = listedPair;
      const current = await deps.client.get(target.bucket, key, {
        consistency: this.consistency ?? 'linearizable',
        timeoutMs: this.nextRequestMs(),
        ...inheritAbortSignal(this.options),
      });
      if (this.options.snapshot === true && current?.revision !== listedPair.revision) {
        const message =
          'a value is too large for a scan page and has changed since the snapshot was taken; scan again, or raise max_payload in NATS';
        throw new RingraftError('SNAPSHOT_LOST', message);
      }
      if (current === undefined) continue;
      const { value, revision, siblings } = current;
      pairs.push({ ...listedPair, value, revision, beside: toWireSiblings(siblings) });
    }
    return { ...page, pairs };
  }
}
