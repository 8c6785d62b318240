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
 */
import { isRingraftError, RingraftError, supports } from '../../../base/index.js';
import {
  changeNames,
  hasWildcards,
  KeyChange,
  Mark,
  type OrderedKeyVersion,
  positionAfter,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { isLostRevision, type OrderedBucket, retainedVersionsQuery } from '../../watch/index.js';
import { headersOf, isVisibleAsMessage, pagesWithoutValues, readTimeoutMs, selectionOf } from '../messages.js';
import { BaseSource, type ConsumerSource, longPollMs } from './base-source.js';
import type { ConsumerEntry } from './entries.js';
import type { ConsumerSettings } from './settings.js';

const maxCountingMs = 1500;

const queryOf = ({ start, startRevision, isHeadersOnly }: ConsumerSettings): VersionQuery => ({
  ...retainedVersionsQuery,
  isNewestOnly: start === 'newest',
  withoutValues: isHeadersOnly,
  after: start === 'resumed' ? Math.min(Math.max(0, Math.floor(startRevision) - 1), 2 ** 48) : 0,
  ...(start === 'nothing' && { maxCount: 0 }),
});

export class OrderedBucketSource extends BaseSource<OrderedBucket> implements ConsumerSource {
  private readonly selection = selectionOf(this.settings.filter);
  private query = queryOf(this.settings);
  /** Entries that were read but not yet returned. */
  private buffer: readonly ConsumerEntry[] = [];
  private isCaughtUp = false;
  /** The expected number of listed entries that `next` has not returned. */
  private expectedCount = 0;
  /** The listing's moment. A value whose TTL ends later is listed, because its key may be written again in time. */
  private listedAtMs = 0;

  /** The revision up to which the bucket has been read. */
  get readUpToRevision(): number {
    return this.query.after;
  }

  get pending(): number {
    return this.isCaughtUp ? this.buffer.length : Math.max(this.buffer.length, this.expectedCount, 1);
  }

  async open(): Promise<void> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + readTimeoutMs;
    const isFromNow = this.settings.start === 'nothing';
    const firstPage = await this.readFirstPage(deadlineMs);
    this.query = { ...this.query, retainedUpTo: firstPage.firstHead, maxCount: retainedVersionsQuery.maxCount };
    this.listedAtMs = firstPage.wallMs;
    // As in JetStream, a start beyond the newest revision means the next one.
    this.bufferPage(isFromNow || firstPage.isDiverged ? { ...firstPage, upTo: firstPage.head.revision } : firstPage);
    while (!this.isCaughtUp && this.buffer.length === 0) {
      if (clock.nowMs() >= deadlineMs)
        throw new RingraftError(
          'TIMEOUT',
          'timed out searching for a matching key; use a filter that does not begin with a wildcard',
        );
      if (!(await this.fetchIntoBuffer(0)))
        throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
    }
    if (!this.isCaughtUp)
      this.expectedCount = await this.countEntries(firstPage, Math.min(deadlineMs, clock.nowMs() + maxCountingMs));
  }

  private async readFirstPage(deadlineMs: number): Promise<VersionPage> {
    const { bus, clock, featureLevel, watches } = this.deps;
    const read = (): Promise<VersionPage> =>
      watches.ordered.read(this.bucket, this.selection, this.query, deadlineMs - clock.nowMs());
    let page = await read();
    if (page.isDiverged || this.settings.start === 'nothing') return page;
    const lastSeen = { revision: this.query.after, head: page.head };
    if (await isLostRevision(watches.ordered, this.bucket, lastSeen, deadlineMs - clock.nowMs())) {
      // The client may have values that the bucket has lost, so it gets every key again.
      this.query = { ...this.query, after: 0, isNewestOnly: true };
      page = await read();
    }
    if (page.upTo >= page.head.revision || !supports(featureLevel?.() ?? 0, 'pinnedListings')) return page;
    this.query = { ...this.query, pin: bus.newInbox() };
    page = await read();
    this.query = { ...this.query, pinnedAt: page.node };
    return page;
  }

  /** If this request is lost, the pin ends when it has been idle for long. */
  private unpin(): void {
    const { pin, pinnedAt, ...query } = this.query;
    if (pin === undefined) return;
    this.query = query;
    this.deps.watches.ordered
      .read(this.bucket, this.selection, { ...query, pin, pinnedAt, maxCount: 0 }, 0)
      .catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
      });
  }

  private async countEntries({ head }: VersionPage, deadlineMs: number): Promise<number> {
    const { clock, watches } = this.deps;
    const { start, filter } = this.settings;
    const upperBound = Math.max(this.query.isNewestOnly ? head.keys : head.versions, this.buffer.length + 1);
    if (start !== 'resumed' && filter.isEverything) return upperBound;
    let count = this.buffer.length;
    for await (const page of pagesWithoutValues(watches.ordered, this.bucket, this.selection, {
      ...this.query,
      withoutValues: true,
    })) {
      count += this.selectedVersions(page).length;
      if (clock.nowMs() >= deadlineMs) return Math.min(upperBound, count + page.head.revision - page.upTo);
    }
    return count;
  }

  /** A live change is delivered even if it has expired since, as it would have been a moment earlier. */
  private selectedVersions({ versions }: VersionPage): readonly OrderedKeyVersion[] {
    return versions.filter((version) => {
      const isLive = version.revision > this.query.retainedUpTo;
      if (isLive ? version.mark === Mark.Hidden : !isVisibleAsMessage(version, this.bucket, this.listedAtMs))
        return false;
      const key = version.key.toString();
      // `purgeDeletes` sends the key of each listed marker as a filter, which would also purge the keys that match it.
      const isPast = !isLive && (version.isSuperseded || version.kind !== KeyChange.Put);
      if (isPast && this.settings.start !== 'resumed' && hasWildcards(key)) return false;
      return this.isSelected(key);
    });
  }

  /** Throws BUSY, and then changes nothing. */
  private bufferPage(page: VersionPage): void {
    const { isHeadersOnly } = this.settings;
    const entries = this.selectedVersions(page).map((version): ConsumerEntry => {
      const { kind, key, revision, value, valueBytes, writtenAtMs } = version;
      const entryFields = { op: changeNames[kind], key: key.toString(), headers: headersOf(version, this.bucket) };
      return { ...entryFields, revision, valueBytes, writtenAtMs, value: isHeadersOnly ? undefined : value };
    });
    const buffer = [...this.buffer, ...entries];
    this.chargePage(buffer);
    this.buffer = buffer;
    this.query = { ...this.query, ...positionAfter(page) };
    this.isCaughtUp ||= page.upTo >= page.head.revision;
    if (this.isCaughtUp) this.unpin();
  }

  /** Returns false if the bucket has another history now, or a restore has replaced it. */
  private async fetchIntoBuffer(waitMs: number): Promise<boolean> {
    const { watches, client, logger } = this.deps;
    const { bucket, selection, query } = this;
    // A listing skips a key that was written again, and the feed may not have that write yet.
    const followOptions = { isFresh: !this.isCaughtUp, waitMs, timeoutMs: readTimeoutMs };
    const page = await watches.ordered.follow(bucket, selection, query, followOptions).catch(async (error: unknown) => {
      if (!isRingraftError(error, 'BUSY') || (await client.bucketNamed(bucket.name)).id === bucket.id) throw error;
    });
    if (!page || page.isDiverged) return false;
    if (query.pin !== undefined && (page.node !== query.pinnedAt || page.head.revision !== query.retainedUpTo)) {
      logger.warn(
        { bucket: bucket.name },
        'a JetStream listing lost its fixed view of the bucket, and may deliver more entries than it announced; no action is needed',
      );
      this.unpin();
    }
    this.bufferPage(page);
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
      if (this.selectedVersions(page).length > 0) return true;
    }
    return false;
  }

  override close(): void {
    super.close();
    this.unpin();
  }
}
