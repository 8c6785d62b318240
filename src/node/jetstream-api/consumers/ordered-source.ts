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
  changeWords,
  type KeyVersion,
  Mark,
  positionAfter,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { isLostRevision, type OrderedBucket, retainedVersions } from '../../watch/index.js';
import { headersOf, isMessage, outlinePages, readMs, selectionIn } from '../messages.js';
import { BaseSource, pollMs, type Source } from './base-source.js';
import type { Entry } from './entries.js';
import type { ConsumerSettings } from './settings.js';

const maxCountingMs = 1500;

const queryOf = ({ start, startRevision, isHeadersOnly }: ConsumerSettings): VersionQuery => ({
  ...retainedVersions,
  isNewestOnly: start === 'newest',
  withoutValues: isHeadersOnly,
  after: start === 'resumed' ? Math.min(Math.max(0, Math.floor(startRevision) - 1), 2 ** 48) : 0,
  ...(start === 'nothing' && { maxCount: 0 }),
});

export class OrderedSource extends BaseSource<OrderedBucket> implements Source {
  private readonly selection = selectionIn(this.settings.filter);
  private query = queryOf(this.settings);
  /** Entries that were read but not yet returned. */
  private buffer: readonly Entry[] = [];
  private isCaughtUp = false;
  /** The expected number of listed entries that `next` has not returned. */
  private expected = 0;
  /** The listing's moment. A value whose TTL ends later is listed, because its key may be written again in time. */
  private listedAtMs = 0;

  /** The revision up to which the bucket has been read. */
  get position(): number {
    return this.query.after;
  }

  get pending(): number {
    return this.isCaughtUp ? this.buffer.length : Math.max(this.buffer.length, this.expected, 1);
  }

  async open(): Promise<void> {
    const { clock } = this.parts;
    const endsMs = clock.nowMs() + readMs;
    const isFromNow = this.settings.start === 'nothing';
    const first = await this.firstPage(endsMs);
    this.query = { ...this.query, retainedUpTo: first.firstHead, maxCount: retainedVersions.maxCount };
    this.listedAtMs = first.wallMs;
    // As in JetStream, a start beyond the newest revision means the next one.
    this.take(isFromNow || first.isDiverged ? { ...first, upTo: first.head.revision } : first);
    while (!this.isCaughtUp && this.buffer.length === 0) {
      if (clock.nowMs() >= endsMs)
        throw new RingraftError(
          'TIMEOUT',
          'timed out searching for a matching key; use a filter that does not begin with a wildcard',
        );
      if (!(await this.fetch(0))) throw new RingraftError('BUSY', 'the bucket was rolled back during the read; retry');
    }
    if (!this.isCaughtUp) this.expected = await this.count(first, Math.min(endsMs, clock.nowMs() + maxCountingMs));
  }

  private async firstPage(endsMs: number): Promise<VersionPage> {
    const { bus, clock, level, watches } = this.parts;
    const read = (): Promise<VersionPage> =>
      watches.ordered.read(this.bucket, this.selection, this.query, endsMs - clock.nowMs());
    let page = await read();
    if (page.isDiverged || this.settings.start === 'nothing') return page;
    const last = { revision: this.query.after, head: page.head };
    if (await isLostRevision(watches.ordered, this.bucket, last, endsMs - clock.nowMs())) {
      // The client may have values that the bucket has lost, so it gets every key again.
      this.query = { ...this.query, after: 0, isNewestOnly: true };
      page = await read();
    }
    if (page.upTo >= page.head.revision || !supports(level?.() ?? 0, 'pinnedListings')) return page;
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
    this.parts.watches.ordered
      .read(this.bucket, this.selection, { ...query, pin, pinnedAt, maxCount: 0 }, 0)
      .catch((error: unknown) => {
        if (!isRingraftError(error)) throw error;
      });
  }

  private async count({ head }: VersionPage, endsMs: number): Promise<number> {
    const { clock, watches } = this.parts;
    const { start, filter } = this.settings;
    const atMost = Math.max(this.query.isNewestOnly ? head.keys : head.versions, this.buffer.length + 1);
    if (start !== 'resumed' && filter.isEverything) return atMost;
    let count = this.buffer.length;
    for await (const page of outlinePages(watches.ordered, this.bucket, this.selection, {
      ...this.query,
      withoutValues: true,
    })) {
      count += this.selected(page).length;
      if (clock.nowMs() >= endsMs) return Math.min(atMost, count + page.head.revision - page.upTo);
    }
    return count;
  }

  /** A live change is delivered even if it has expired since, as it would have been a moment earlier. */
  private selected({ versions }: VersionPage): readonly KeyVersion[] {
    return versions.filter((version) => {
      const isLive = version.revision > this.query.retainedUpTo;
      if (isLive ? version.mark === Mark.Hidden : !isMessage(version, this.bucket, this.listedAtMs)) return false;
      return this.isSelected(version.key.toString());
    });
  }

  /** Throws BUSY, and then changes nothing. */
  private take(page: VersionPage): void {
    const { isHeadersOnly } = this.settings;
    const entries = this.selected(page).map((version): Entry => {
      const { kind, key, revision, value, valueBytes, writtenAtMs } = version;
      const shown = { op: changeWords[kind], key: key.toString(), headers: headersOf(version, this.bucket) };
      return { ...shown, revision, valueBytes, writtenAtMs, value: isHeadersOnly ? undefined : value };
    });
    const buffer = [...this.buffer, ...entries];
    this.hold(buffer);
    this.buffer = buffer;
    this.query = { ...this.query, ...positionAfter(page) };
    this.isCaughtUp ||= page.upTo >= page.head.revision;
    if (this.isCaughtUp) this.unpin();
  }

  /** Returns false if the bucket has another history now, or a restore has replaced it. */
  private async fetch(waitMs: number): Promise<boolean> {
    const { watches, client, logger } = this.parts;
    const { bucket, selection, query } = this;
    // A listing skips a key that was written again, and the feed may not have that write yet.
    const how = { isFresh: !this.isCaughtUp, waitMs, timeoutMs: readMs };
    const page = await watches.ordered.follow(bucket, selection, query, how).catch(async (error: unknown) => {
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
    this.take(page);
    return true;
  }

  async next(): Promise<readonly Entry[] | undefined> {
    this.hold(this.buffer);
    if (this.isCaughtUp && this.buffer.length === 0 && !(await this.fetch(pollMs))) return undefined;
    while (!this.isCaughtUp && this.buffer.length < 2 && !this.isClosed) if (!(await this.fetch(0))) return undefined;
    const entries = this.isCaughtUp ? this.buffer : this.buffer.slice(0, -1);
    this.buffer = this.buffer.slice(entries.length);
    this.expected -= entries.length;
    return entries;
  }

  async hasMore(): Promise<boolean> {
    if (this.pending > 0) return true;
    const query = { ...this.query, withoutValues: true };
    for await (const page of outlinePages(this.parts.watches.ordered, this.bucket, this.selection, query)) {
      if (this.selected(page).length > 0) return true;
    }
    return false;
  }

  override close(): void {
    super.close();
    this.unpin();
  }
}
