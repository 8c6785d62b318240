/**
 * The entries of one consumer of a sharded bucket: its listing, the retained removals if it resumes, then the changes. A page is fetched only
 * when the consumer has delivered the last one, so a slow client skips intermediate values.
 *
 * Invariants:
 * 1. The listing reflects every write that was acknowledged before `open` was called.
 * 2. `next` returns exactly as many entries as the listing has, before any change.
 * 3. The revisions of a key's puts never decrease, and its last state is always returned.
 * 4. Nothing is returned once the bucket's name belongs to another bucket, or to none.
 */
import { append, hasCode, isRingraftError, pause, RingraftError, unavailableCodes } from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { RetainedRemovals } from '../../watch/index.js';
import { selectionIn } from '../messages.js';
import { BaseSource, pollMs, type Source } from './base-source.js';
import { type Entry, entryOf, isDeliverable, type Page, pageBytes, pages, sizeOf } from './entries.js';
import { Listing } from './listing.js';

/** Clients wait five seconds for the creation of a consumer. */
const maxListingMs = 4500;
const retryMs = 100;
const historiesAtOnce = 64;
/** Values may have grown since they were listed, so a page can exceed its size by this many. */
const valuesAtOnce = 32;
const linearizable = { consistency: 'linearizable', available: false } as const;

function falseIfTransient(error: unknown): false {
  if (!isRingraftError(error) || error.code === 'NOT_FOUND') throw error;
  return false;
}

export class EntrySource extends BaseSource<MapBucket> implements Source {
  private readonly listing = new Listing(this.parts.listingBudget, !this.settings.isHeadersOnly);
  private since: string | undefined;
  /** The keys whose listed entry may be newer than the changes that follow `since`, with its revision. */
  private readonly ahead = new Map<string, number>();
  /** Listed entries that were taken, but whose values could not be read yet. */
  private unread: readonly Entry[] = [];
  /** Undefined unless removals remain to be read. */
  private removals: RetainedRemovals | undefined;
  /** Removals that were read, but not yet compared with the current keys. */
  private unchecked: readonly Entry[] | undefined;
  private readonly selection = selectionIn(this.settings.filter);
  private deadlineMs = 0;

  get pending(): number {
    return this.listing.count + this.unread.length;
  }

  async open(): Promise<void> {
    const { start, startRevision } = this.settings;
    if (start === 'resumed') this.removals = this.parts.watches.removals(this.bucket, this.selection);
    this.deadlineMs = this.parts.clock.nowMs() + maxListingMs;
    for (let isCaughtUp = false; !isCaughtUp; ) {
      const page = await this.inTime((leftMs) => this.page(true, leftMs));
      if (page.isReset) this.listing.clear();
      if (start !== 'nothing') for (const entry of this.selected(page.entries)) this.listing.setNewest(entry);
      this.since = page.since;
      isCaughtUp = page.isCaughtUp;
    }
    if (start === 'history' && (this.bucket.history ?? 1) > 1) await this.addHistories();
    this.listing.seal(start === 'resumed' ? startRevision : 0);
  }

  /** Repeats a step of the listing after transient errors, until its deadline. */
  private async inTime<T>(step: (leftMs: number) => Promise<T>): Promise<T> {
    const { clock } = this.parts;
    for (;;) {
      try {
        return await step(this.leftMs());
      } catch (error) {
        if (!hasCode(error, unavailableCodes) || clock.nowMs() + retryMs >= this.deadlineMs) throw error;
      }
      await pause(clock, retryMs);
    }
  }

  private leftMs(): number {
    const leftMs = Math.ceil(this.deadlineMs - this.parts.clock.nowMs());
    if (leftMs > 0) return leftMs;
    const why = 'a shard has no leader, or there are too many keys; retry, or use a narrower filter';
    throw new RingraftError('TIMEOUT', `the keys were not listed within ${maxListingMs} ms: ${why}`);
  }

  private page(isFresh: boolean, timeoutMs: number, since = this.since): Promise<Page> {
    const { bucket, settings, selection } = this;
    const isFromNow = since === undefined && settings.start === 'nothing';
    return this.parts.watches.answer({ bucket, selection, since, timeoutMs, isFresh, isFromNow, pages });
  }

  private selected(entries: readonly Entry[]): readonly Entry[] {
    return entries.filter(({ key }) => this.isSelected(key));
  }

  private async addHistories(): Promise<void> {
    const { prefix, isOneKey } = this.settings.filter;
    // A deleted key is not listed, so its history is found only by its exact name.
    const keys = isOneKey && isDeliverable(prefix) ? [prefix] : this.listing.keys;
    for (let at = 0; at < keys.length; at += historiesAtOnce) {
      const some = keys.slice(at, at + historiesAtOnce);
      const read = (timeoutMs: number) =>
        Promise.all(
          some.map((key) => this.parts.client.history(this.bucket.name, key, { ...linearizable, timeoutMs })),
        );
      for (const [n, found] of (await this.inTime(read)).entries()) {
        const key = some[n] as string;
        if (found === undefined || found.versions.length === 0) continue;
        if (found.revision !== this.listing.newestOf(key)?.revision) this.ahead.set(key, found.revision);
        const versions = found.versions.map((version) => ({ ...version, key, valueBytes: version.value.length }));
        this.listing.setVersions(key, versions);
      }
    }
  }

  async next(): Promise<readonly Entry[] | undefined> {
    this.hold([]);
    if (!(await this.isSameBucket())) return undefined;
    const entries = await this.nextOfPhase();
    // The place has advanced, so an error here must not lead to a retry.
    return (await this.isSameBucket().catch(falseIfTransient)) ? entries : undefined;
  }

  async hasMore(): Promise<boolean> {
    if (this.pending > 0 || this.removals !== undefined) return true;
    for (let { since } = this; ; ) {
      const page = await this.page(true, maxListingMs, since);
      if (page.isReset || this.unseen(page.entries).length > 0) return true;
      if (page.isCaughtUp) return false;
      since = page.since;
    }
  }

  private unseen(changes: readonly Entry[]): readonly Entry[] {
    return this.selected(changes).filter(({ key, revision }) => revision > (this.ahead.get(key) ?? 0));
  }

  /** Rejects with NOT_FOUND if the name has no bucket. */
  private async isSameBucket(): Promise<boolean> {
    return (await this.parts.client.bucketNamed(this.bucket.name)).id === this.bucket.id;
  }

  private nextOfPhase(): Promise<readonly Entry[] | undefined> {
    if (this.pending > 0) return this.nextListed();
    return this.removals === undefined ? this.nextChanges() : this.nextRemovals(this.removals);
  }

  private async nextListed(): Promise<readonly Entry[]> {
    if (this.unread.length === 0) this.unread = this.listing.take();
    const entries: Entry[] = [];
    while (entries.length < this.unread.length && sizeOf(entries) < pageBytes) {
      const some = this.unread.slice(entries.length, entries.length + valuesAtOnce);
      append(entries, await this.withCurrentValues(some));
    }
    this.hold(entries);
    this.unread = this.unread.slice(entries.length);
    return entries;
  }

  /** Leaves out the keys that exist again. They were listed, or follow as changes. */
  private async nextRemovals(removals: RetainedRemovals): Promise<readonly Entry[]> {
    if (this.unchecked === undefined) {
      const events = await removals.next();
      if (events === undefined) this.removals = undefined;
      this.unchecked = this.selected((events ?? []).map(entryOf));
    }
    const { unchecked, bucket } = this;
    const exist = await Promise.all(
      unchecked.map(({ key }) => this.parts.client.exists(bucket.name, key, linearizable)),
    );
    const entries = unchecked.filter((_, at) => exist[at] === undefined);
    this.hold(entries);
    this.unchecked = undefined;
    return entries;
  }

  private async nextChanges(): Promise<readonly Entry[] | undefined> {
    // A fresh page covers everything that the listing has seen, so `ahead` is obsolete after it.
    const { entries, since, isCaughtUp, isReset } = await this.page(this.ahead.size > 0, pollMs);
    if (isReset) return undefined;
    const changes = this.unseen(entries).map((entry) =>
      this.settings.isHeadersOnly ? { ...entry, value: undefined } : entry,
    );
    this.hold(changes);
    this.since = since;
    if (isCaughtUp) this.ahead.clear();
    return changes;
  }

  /** Reads the values that the listing did not keep. A key that is gone becomes a removal, so the count stays right. */
  private async withCurrentValues(entries: readonly Entry[]): Promise<readonly Entry[]> {
    const keys = entries.filter(({ op, value }) => op === 'put' && value === undefined).map(({ key }) => key);
    if (this.settings.isHeadersOnly || keys.length === 0) return entries;
    const results = await this.parts.client.getMany(this.bucket.name, keys, linearizable);
    const found = new Map(
      results.map((settled, at) => {
        if (!settled.ok) throw settled.error;
        return [keys[at], settled.result];
      }),
    );
    return entries.map((entry): Entry => {
      const { key } = entry;
      if (!found.has(key) || entry.value !== undefined) return entry;
      const current = found.get(key);
      if (current === undefined) return { ...entry, op: 'del', valueBytes: 0 };
      const { value, revision } = current;
      if (revision > entry.revision) this.ahead.set(key, revision);
      return { op: 'put', key, revision, value, valueBytes: value.length };
    });
  }

  override close(): void {
    super.close();
    this.listing.clear();
  }
}
