/**
 * The entries of one consumer of an ordered bucket: the retained messages from its start on, then every change, in the
 * order of their revisions. It holds one page, however large the bucket is.
 *
 * Invariants:
 * 1. The listing ends with the first page that reaches the bucket's newest revision. Clients take `pending` 0 for that end,
 *    so the last entry of every earlier page is held back.
 * 2. The first `pending` is 0 only if the listing is empty. It covers the messages that existed at the start, and errs
 *    on the high side: clients also stop after that many messages. Later writes make the listing longer than that.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import {
  changeWords,
  type KeyVersion,
  Mark,
  type VersionPage,
  type VersionQuery,
} from '../../../protocol/wire/index.js';
import { type OrderedBucket, positionAfter, retainedVersions, type Selection } from '../../watch/index.js';
import { headersOf, isMessage, outlinePages, readMs, selectionIn } from '../messages.js';
import { type Entry, isDeliverable, sizeOf } from './entries.js';
import type { ConsumerSettings } from './settings.js';
import { type Source, type SourceParts, warnOfKey } from './source.js';

/** A long poll cannot be cancelled, so it outlives its consumer by up to this time. */
const pollMs = 10_000;
const maxCountingMs = 1500;

export class OrderedSource implements Source {
  private readonly selection: Selection;
  private query: VersionQuery;
  /** Entries that were read but not yet returned. */
  private buffer: readonly Entry[] = [];
  private isCaughtUp = false;
  /** The expected number of listed entries that `next` has not returned. */
  private expected = 0;
  heldBytes = 0;
  private isClosed = false;
  private hasWarned = false;

  constructor(
    private readonly parts: SourceParts,
    private readonly bucket: OrderedBucket,
    private readonly settings: ConsumerSettings,
  ) {
    const { start, startRevision, filter, isHeadersOnly } = settings;
    this.selection = selectionIn(filter);
    const after = start === 'resumed' ? Math.max(0, Math.floor(startRevision) - 1) : 0;
    this.query = { ...retainedVersions, after, isNewestOnly: start === 'newest', withoutValues: isHeadersOnly };
  }

  get pending(): number {
    return this.isCaughtUp ? this.buffer.length : Math.max(this.buffer.length, this.expected, 1);
  }

  async open(): Promise<void> {
    const { clock, watches } = this.parts;
    const endsMs = clock.nowMs() + readMs;
    const isFromNow = this.settings.start === 'nothing';
    const asked = { ...this.query, after: Math.min(this.query.after, 2 ** 48), ...(isFromNow && { maxCount: 0 }) };
    const first = await watches.ordered.read(this.bucket, this.selection, asked, readMs);
    this.query = { ...this.query, retainedUpTo: first.firstHead };
    // As in JetStream, a start beyond the newest revision means the next one.
    this.take(isFromNow || first.isDiverged ? { ...first, upTo: first.head.revision } : first);
    while (!this.isCaughtUp && this.buffer.length === 0) {
      if (clock.nowMs() >= endsMs)
        throw new RingraftError('TIMEOUT', 'no key was found in time: begin the filter without a wildcard');
      if (!(await this.fetch(0))) throw new RingraftError('BUSY', 'the bucket was rolled back');
    }
    if (!this.isCaughtUp) this.expected = await this.count(first, Math.min(endsMs, clock.nowMs() + maxCountingMs));
  }

  private async count({ head }: VersionPage, endsMs: number): Promise<number> {
    const { clock, watches } = this.parts;
    const { start, filter } = this.settings;
    const atMost = Math.max(start === 'newest' ? head.keys : head.versions, this.buffer.length + 1);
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
  private selected({ versions, wallMs }: VersionPage): readonly KeyVersion[] {
    return versions.filter((version) => {
      const isLive = version.revision > this.query.retainedUpTo;
      if (isLive ? version.mark === Mark.Hidden : !isMessage(version, this.bucket, wallMs)) return false;
      const key = version.key.toString();
      return this.settings.filter.matches(key) && (isDeliverable(key) || this.leaveOut(key));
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
  }

  /** Returns false if the bucket has another history now, or a restore has replaced it. */
  private async fetch(waitMs: number): Promise<boolean> {
    const { watches, client } = this.parts;
    const { bucket, selection, query } = this;
    // A listing skips a key that was written again, and the feed may not have that write yet.
    const how = { isFresh: !this.isCaughtUp, waitMs, timeoutMs: readMs };
    const page = await watches.ordered.follow(bucket, selection, query, how).catch(async (error: unknown) => {
      if (!isRingraftError(error, 'BUSY') || (await client.bucketNamed(bucket.name)).id === bucket.id) throw error;
    });
    if (!page || page.isDiverged) return false;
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

  private leaveOut(key: string): false {
    if (!this.hasWarned) warnOfKey(this.parts.logger, this.bucket, key);
    this.hasWarned = true;
    return false;
  }

  private hold(entries: readonly Entry[]): void {
    const { pageBudget } = this.parts;
    pageBudget.release(this.heldBytes);
    this.heldBytes = 0;
    if (this.isClosed) return;
    pageBudget.charge(sizeOf(entries));
    this.heldBytes = sizeOf(entries);
    // The budget may have ended this very consumer to make space.
    if (this.isClosed) this.hold([]);
  }

  close(): void {
    this.isClosed = true;
    this.hold([]);
  }
}
