/**
 * The entries of one consumer of an ordered bucket: the retained messages from its start on, then every change, in the
 * order of their revisions. It holds one page, however large the bucket is.
 *
 * Invariants:
 * 1. The listing ends with the first page that reaches its head. Clients take `pending` 0 for that end, so the last entry
 *    of every earlier page is held back.
 * 2. The first `pending` is 0 only if the listing is empty, and errs on the high side: clients also stop after that many
 *    messages.
 * 3. The listing has the messages of one moment, so that number covers every key. It is one page during which nothing was
 *    written, or the leader pins the bucket for it. Without the pin, an overwritten key comes at the end instead.
 * 4. The first `pending` is exact if the first page with an entry is also the last. Some clients only count the messages.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { isLostRevision, type OrderedBucket, retainedVersionsQuery } from '../../../node/watch/index.js';
import {
  changeNames,
  hasWildcards,
  isHiddenLockChange,
  KeyChange,
  Mark,
  positionAfter,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { headersOf, isVisibleAsMessage, narrowSelectionOf, pagesWithoutValues, readTimeoutMs } from '../messages.js';
import { BaseSource, type ConsumerSource, longPollMs } from './base-source.js';
import type { ConsumerEntry } from './entries.js';
import type { ListingStart } from './listing-starts.js';
import type { ConsumerSettings } from './settings.js';

const maxCountingMs = 1500;
/** No page has more entries, so a longer listing is announced with the count in the bucket's head anyway. */
const maxEntriesPerPage = 1310;
/** A listing that fits into this many entries needs no pin. Any other reads them again. */
const unpinnedEntries = 256;
/** The size of the first page of a listing that is announced with the count in the bucket's head. */
const openingEntries = 16;

/** The listing's last revision and its time. A value whose TTL ends later is listed, because its key may be written again in time. */
type ListingMoment = { readonly retainedUpTo: number; readonly listedAtMs: number };

const momentOf = ({ firstHead, wallMs }: VersionPage): ListingMoment => ({
  retainedUpTo: firstHead,
  listedAtMs: wallMs,
});

const isLastPage = ({ upTo, head }: VersionPage): boolean => upTo >= head.revision;

/** A page without entries either has no selected version, or only those of expired keys. */
const slowSearchRemedyOf = ({ versions, wallMs }: VersionPage, bucket: OrderedBucket): string =>
  versions.some((version) => !isVisibleAsMessage(version, bucket, wallMs))
    ? 'many keys have just expired, so retry later'
    : 'use a filter that does not begin with a wildcard';

const queryOf = ({ start, startRevision, isHeadersOnly }: ConsumerSettings): VersionQuery => ({
  ...retainedVersionsQuery,
  isNewestOnly: start === 'newest',
  withoutValues: isHeadersOnly,
  after: start === 'resumed' ? Math.min(Math.max(0, Math.floor(startRevision) - 1), 2 ** 48) : 0,
  ...(start === 'nothing' && { maxCount: 0 }),
});

export class OrderedBucketSource extends BaseSource<OrderedBucket> implements ConsumerSource {
  private readonly selection = narrowSelectionOf(this.settings.filter);
  private query = queryOf(this.settings);
  /** Entries that were read but not yet returned. */
  private buffer: readonly ConsumerEntry[] = [];
  private isCaughtUp = false;
  /** The expected number of listed entries that `next` has not returned. */
  private expectedCount = 0;
  private moment: ListingMoment = { retainedUpTo: 0, listedAtMs: 0 };
  private pinUsers = { count: 1 };

  /** The revision up to which the bucket has been read. */
  get readUpToRevision(): number {
    return this.query.after;
  }

  get pending(): number {
    return this.isCaughtUp ? this.buffer.length : Math.max(this.buffer.length, this.expectedCount, 1);
  }

  async open(): Promise<void> {
    const { clock, listingStarts } = this.deps;
    const deadlineMs = clock.nowMs() + readTimeoutMs;
    const { query } = this;
    const key = JSON.stringify([this.bucket.id, this.settings.start, this.settings.filter.patterns, query]);
    const start = await listingStarts.share(key, () => this.readStart(query, deadlineMs));
    this.query = start.query;
    this.pinUsers = start.pinUsers;
    this.moment = { retainedUpTo: start.query.retainedUpTo, listedAtMs: start.listedAtMs };
    this.expectedCount = start.expectedCount;
    this.setBuffer(start.entries, start.isCaughtUp);
  }

  private read(query: VersionQuery, deadlineMs: number): Promise<VersionPage> {
    const { clock, watches } = this.deps;
    return watches.ordered.read(this.bucket, this.selection, query, deadlineMs - clock.nowMs());
  }

  /** The leader may have made the pin even if its response did not arrive. */
  private readAndPin(query: VersionQuery, deadlineMs: number): Promise<VersionPage> {
    return this.read(query, deadlineMs).catch((error: unknown) => {
      this.releasePin(query);
      throw error;
    });
  }

  /** Other consumers share the result, so this and what it calls leave the position of this one alone. */
  private async readStart(initialQuery: VersionQuery, deadlineMs: number): Promise<ListingStart> {
    const { bus, clock, watches } = this.deps;
    const { start, filter } = this.settings;
    const isWholeBucket = start !== 'resumed' && filter.isEverything;
    let query = initialQuery;
    const readUnpinned = (): Promise<VersionPage> =>
      this.read({ ...query, maxCount: Math.min(query.maxCount, unpinnedEntries) }, deadlineMs);
    if (isWholeBucket && start !== 'nothing') {
      const { head } = await this.read({ ...query, maxCount: 0 }, deadlineMs);
      if ((query.isNewestOnly ? head.keys : head.versions) > maxEntriesPerPage)
        return this.startLargeListing({ ...query, pin: bus.newInbox() }, deadlineMs);
    }
    let page = await readUnpinned();
    // As in JetStream, a start beyond the newest revision means the next one.
    if (page.isDiverged || start === 'nothing')
      return this.startAt(query, { ...page, upTo: page.head.revision }, deadlineMs);
    const lastSeen = { revision: query.after, head: page.head };
    if (await isLostRevision(watches.ordered, this.bucket, lastSeen, deadlineMs - clock.nowMs())) {
      // The client may have values that the bucket has lost, so it gets every key again.
      query = { ...query, after: 0, isNewestOnly: true };
      page = await readUnpinned();
    }
    if (isLastPage(page)) return this.startAt(query, page, deadlineMs);
    query = { ...query, pin: bus.newInbox() };
    page = await this.readAndPin(query, deadlineMs);
    return this.startAt(query, page.isDiverged ? { ...page, upTo: page.head.revision } : page, deadlineMs);
  }

  /** If the first few versions are no entries, the listing may be far shorter than the head says, so a whole page is read. */
  private async startLargeListing(query: VersionQuery, deadlineMs: number): Promise<ListingStart> {
    let page = await this.readAndPin({ ...query, maxCount: openingEntries }, deadlineMs);
    if (page.versions.length > 0 && this.entriesIn(page, momentOf(page)).length === 0)
      page = await this.readAndPin({ ...query, pinnedAt: page.node }, deadlineMs);
    return this.startAt(query, page, deadlineMs);
  }

  /** Continues from the listing's first page until an entry is known, and counts the rest. */
  private async startAt(firstQuery: VersionQuery, firstPage: VersionPage, deadlineMs: number): Promise<ListingStart> {
    const { clock } = this.deps;
    const moment = momentOf(firstPage);
    const { retainedUpTo, listedAtMs } = moment;
    const { maxCount } = retainedVersionsQuery;
    let query = { ...firstQuery, ...positionAfter(firstPage), retainedUpTo, maxCount, pinnedAt: firstPage.node };
    let [page, entries] = [firstPage, this.entriesIn(firstPage, moment)];
    try {
      while (!isLastPage(page) && entries.length === 0) {
        if (clock.nowMs() >= deadlineMs)
          throw new RingraftError(
            'TIMEOUT',
            `timed out searching for a matching key; ${slowSearchRemedyOf(page, this.bucket)}`,
          );
        page = await this.read(query, deadlineMs);
        if (page.isDiverged) throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
        query = { ...query, ...positionAfter(page) };
        entries = this.entriesIn(page, moment);
      }
      const isCaughtUp = isLastPage(page);
      const expectedCount = isCaughtUp ? 0 : await this.countEntries(query, firstPage, entries.length, deadlineMs);
      return { query, entries, isCaughtUp, expectedCount, listedAtMs };
    } catch (error) {
      this.releasePin(query);
      throw error;
    }
  }

  /** The size of a listing that has `knownCount` entries before the position of `query`. */
  private async countEntries(
    query: VersionQuery,
    firstPage: VersionPage,
    knownCount: number,
    openDeadlineMs: number,
  ): Promise<number> {
    const { clock, watches } = this.deps;
    const { start, filter } = this.settings;
    const deadlineMs = Math.min(openDeadlineMs, clock.nowMs() + maxCountingMs);
    const upperBound = Math.max(query.isNewestOnly ? firstPage.head.keys : firstPage.head.versions, knownCount + 1);
    if (start !== 'resumed' && filter.isEverything) return upperBound;
    let count = knownCount;
    const countQuery = { ...query, withoutValues: true };
    for await (const page of pagesWithoutValues(watches.ordered, this.bucket, this.selection, countQuery)) {
      count += this.entriesIn(page, momentOf(firstPage)).length;
      if (clock.nowMs() >= deadlineMs) return Math.min(upperBound, count + page.head.revision - page.upTo);
    }
    return count;
  }

  private unpin(): void {
    const { pin, pinnedAt, ...query } = this.query;
    if (pin === undefined) return;
    if (--this.pinUsers.count === 0) this.releasePin(this.query);
    this.query = query;
  }

  /** If this request is lost, the pin ends when it has been idle for long. */
  private releasePin(query: VersionQuery): void {
    if (query.pin === undefined) return;
    this.deps.watches.ordered
      .read(this.bucket, this.selection, { ...query, maxCount: 0 }, 0)
      .catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
      });
  }

  /** A live change is delivered even if it has expired since, as it would have been a moment earlier. */
  private entriesIn({ versions }: VersionPage, { retainedUpTo, listedAtMs }: ListingMoment): readonly ConsumerEntry[] {
    const { bucket, settings } = this;
    const entries: ConsumerEntry[] = [];
    for (const version of versions) {
      const { kind, revision, valueBytes, writtenAtMs } = version;
      const isLive = revision > retainedUpTo;
      if (isLive ? version.mark === Mark.Hidden : !isVisibleAsMessage(version, bucket, listedAtMs)) continue;
      if (isHiddenLockChange(this.selection.prefix, version)) continue;
      const key = version.key.toString();
      // `purgeDeletes` sends the key of each listed marker as a filter, which would also purge the keys that match it.
      const isPast = !isLive && (version.isSuperseded || kind !== KeyChange.Put);
      if ((isPast && settings.start !== 'resumed' && hasWildcards(key)) || !this.isSelected(key)) continue;
      const [headers, value] = [headersOf(version, bucket), settings.isHeadersOnly ? undefined : version.value];
      entries.push({ op: changeNames[kind], key, headers, revision, valueBytes, writtenAtMs, value });
    }
    return entries;
  }

  /** Throws BUSY, and then changes nothing. */
  private setBuffer(entries: readonly ConsumerEntry[], isCaughtUp: boolean): void {
    this.chargePage(entries);
    this.buffer = entries;
    this.isCaughtUp ||= isCaughtUp;
    if (this.isCaughtUp) this.unpin();
  }

  /** Returns false if the bucket has another history now, or a restore has replaced it. */
  private async fetchIntoBuffer(waitMs: number): Promise<boolean> {
    const { watches, router, logger } = this.deps;
    const { bucket, selection, query } = this;
    // A listing skips a key that was written again, and the feed may not have that write yet.
    const followOptions = { isFresh: !this.isCaughtUp, waitMs, timeoutMs: readTimeoutMs };
    const page = await watches.ordered.follow(bucket, selection, query, followOptions).catch(async (error: unknown) => {
      if (!isRingraftError(error, 'BUSY') || (await router.bucketNamed(bucket.name)).id === bucket.id) throw error;
    });
    if (!page || page.isDiverged) return false;
    if (this.query.pin !== undefined && (page.node !== query.pinnedAt || page.head.revision !== query.retainedUpTo)) {
      logger.warn(
        { bucket: bucket.name },
        'a JetStream listing lost its fixed view of the bucket, and may deliver more entries than it announced; no action is needed',
      );
      this.unpin();
    }
    this.setBuffer([...this.buffer, ...this.entriesIn(page, this.moment)], isLastPage(page));
    this.query = { ...this.query, ...positionAfter(page) };
    return true;
  }

  async next(): Promise<readonly ConsumerEntry[] | undefined> {
    this.chargePage(this.buffer);
    if (this.isCaughtUp && this.buffer.length === 0 && !(await this.fetchIntoBuffer(longPollMs))) return undefined;
    while (!this.isCaughtUp && this.buffer.length < 2 && !this.isClosed)
      if (!(await this.fetchIntoBuffer(0))) return undefined;
    const entries = this.isCaughtUp ? this.buffer : this.buffer.slice(0, -1);
    this.buffer = this.buffer.slice(entries.length);
    this.expectedCount -= entries.length;
    return entries;
  }

  async hasMore(): Promise<boolean> {
    if (this.pending > 0) return true;
    const query = { ...this.query, withoutValues: true };
    for await (const page of pagesWithoutValues(this.deps.watches.ordered, this.bucket, this.selection, query)) {
      if (this.entriesIn(page, this.moment).length > 0) return true;
    }
    return false;
  }

  override close(): void {
    super.close();
    this.unpin();
  }
}
