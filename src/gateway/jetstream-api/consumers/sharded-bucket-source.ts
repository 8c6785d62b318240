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
import type { RetainedRemovals } from '../../../node/watch/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import { selectionOf } from '../messages.js';
import { BaseSource, type ConsumerSource, longPollMs } from './base-source.js';
import {
  type ConsumerEntry,
  type ConsumerPage,
  consumerPageFormat,
  entryOf,
  pageBytes,
  totalBytesOf,
} from './entries.js';
import { Listing } from './listing.js';

/** Clients wait five seconds for the creation of a consumer. */
const maxListingMs = 4500;
const retryMs = 100;
const historyBatchSize = 64;
/** Values may have grown since they were listed, so a page can exceed its size by this many. */
const valueBatchSize = 32;
const linearizableRead = { consistency: 'linearizable', available: false } as const;

function falseIfTransient(error: unknown): false {
  if (!isRingraftError(error) || error.code === 'NOT_FOUND') throw error;
  return false;
}

export class ShardedBucketSource extends BaseSource<MapBucket> implements ConsumerSource {
  private readonly listing = new Listing(this.deps.listingBudget, !this.settings.isHeadersOnly);
  private resumeToken: string | undefined;
  /** The keys whose listed entry may be newer than the changes that follow `since`, with its revision. */
  private readonly listedRevisionByKey = new Map<string, number>();
  /** Listed entries that were taken, but whose values could not be read yet. */
  private entriesAwaitingValues: readonly ConsumerEntry[] = [];
  /** Undefined unless removals remain to be read. */
  private removals: RetainedRemovals | undefined;
  /** Removals that were read, but not yet compared with the current keys. */
  private uncheckedRemovals: readonly ConsumerEntry[] | undefined;
  private readonly selection = selectionOf(this.settings.filter);
  private deadlineMs = 0;

  get pending(): number {
    return this.listing.count + this.entriesAwaitingValues.length;
  }

  async open(): Promise<void> {
    const { start, startRevision } = this.settings;
    if (start === 'resumed') this.removals = this.deps.watches.listRetainedRemovals(this.bucket, this.selection);
    this.deadlineMs = this.deps.clock.nowMs() + maxListingMs;
    for (let isCaughtUp = false; !isCaughtUp;) {
      const page = await this.retryUntilDeadline((remainingMs) => this.fetchPage(true, remainingMs));
      if (page.isReset) this.listing.clear();
      if (start !== 'nothing') for (const entry of this.selectedEntries(page.entries)) this.listing.setNewest(entry);
      this.resumeToken = page.since;
      isCaughtUp = page.isCaughtUp;
    }
    if (start === 'history' && (this.bucket.history ?? 1) > 1) await this.addHistories();
    this.listing.sortForDelivery(start === 'resumed' ? startRevision : 0);
  }

  /** Repeats a step of the listing after transient errors, until its deadline. */
  private async retryUntilDeadline<T>(step: (remainingMs: number) => Promise<T>): Promise<T> {
    const { clock } = this.deps;
    for (;;) {
      try {
        return await step(this.timeLeftMs());
      } catch (error) {
        if (!hasCode(error, unavailableCodes) || clock.nowMs() + retryMs >= this.deadlineMs) throw error;
      }
      await pause(clock, retryMs);
    }
  }

  private timeLeftMs(): number {
    const remainingMs = Math.ceil(this.deadlineMs - this.deps.clock.nowMs());
    if (remainingMs > 0) return remainingMs;
    const reason = 'a shard has no leader, or there are too many keys; retry, or use a narrower filter';
    throw new RingraftError('TIMEOUT', `the keys were not listed within ${maxListingMs} ms: ${reason}`);
  }

  private fetchPage(isFresh: boolean, timeoutMs: number, resumeToken = this.resumeToken): Promise<ConsumerPage> {
    const { bucket, settings, selection } = this;
    const isFromNow = resumeToken === undefined && settings.start === 'nothing';
    return this.deps.watches.watchOnce({
      bucket,
      selection,
      since: resumeToken,
      timeoutMs,
      isFresh,
      isFromNow,
      pageFormat: consumerPageFormat,
    });
  }

  private selectedEntries(entries: readonly ConsumerEntry[]): readonly ConsumerEntry[] {
    return entries.filter(({ key }) => this.isSelected(key));
  }

  private async addHistories(): Promise<void> {
    const { prefix, isOneKey } = this.settings.filter;
    // A deleted key is not listed, so its history is found only by its exact name.
    const keys = isOneKey && this.isSelected(prefix) ? [prefix] : this.listing.keys;
    for (let index = 0; index < keys.length; index += historyBatchSize) {
      const batch = keys.slice(index, index + historyBatchSize);
      const read = (timeoutMs: number) =>
        Promise.all(
          batch.map((key) => this.deps.router.history(this.bucket.name, key, { ...linearizableRead, timeoutMs })),
        );
      for (const [batchIndex, history] of (await this.retryUntilDeadline(read)).entries()) {
        const key = batch[batchIndex] as string;
        if (history === undefined || history.versions.length === 0) continue;
        if (history.revision !== this.listing.newestOf(key)?.revision)
          this.listedRevisionByKey.set(key, history.revision);
        const versions = history.versions.map((version) => ({ ...version, key, valueBytes: version.value.length }));
        this.listing.setVersions(key, versions);
      }
    }
  }

  async next(): Promise<readonly ConsumerEntry[] | undefined> {
    this.chargePage([]);
    if (!(await this.isSameBucket())) return undefined;
    const entries = await this.nextEntries();
    // The place has advanced, so an error here must not lead to a retry.
    return (await this.isSameBucket().catch(falseIfTransient)) ? entries : undefined;
  }

  async hasMore(): Promise<boolean> {
    if (this.pending > 0 || this.removals !== undefined) return true;
    for (let { resumeToken } = this; ;) {
      const page = await this.fetchPage(true, maxListingMs, resumeToken);
      if (page.isReset || this.unseenChanges(page.entries).length > 0) return true;
      if (page.isCaughtUp) return false;
      resumeToken = page.since;
    }
  }

  private unseenChanges(changes: readonly ConsumerEntry[]): readonly ConsumerEntry[] {
    return this.selectedEntries(changes).filter(
      ({ key, revision }) => revision > (this.listedRevisionByKey.get(key) ?? 0),
    );
  }

  /** Rejects with NOT_FOUND if the name has no bucket. */
  private async isSameBucket(): Promise<boolean> {
    return (await this.deps.router.bucketNamed(this.bucket.name)).id === this.bucket.id;
  }

  private nextEntries(): Promise<readonly ConsumerEntry[] | undefined> {
    if (this.pending > 0) return this.nextListed();
    return this.removals === undefined ? this.nextChanges() : this.nextRemovals(this.removals);
  }

  private async nextListed(): Promise<readonly ConsumerEntry[]> {
    if (this.entriesAwaitingValues.length === 0) this.entriesAwaitingValues = this.listing.takePage();
    const entries: ConsumerEntry[] = [];
    while (entries.length < this.entriesAwaitingValues.length && totalBytesOf(entries) < pageBytes) {
      const batch = this.entriesAwaitingValues.slice(entries.length, entries.length + valueBatchSize);
      append(entries, await this.withCurrentValues(batch));
    }
    this.chargePage(entries);
    this.entriesAwaitingValues = this.entriesAwaitingValues.slice(entries.length);
    return entries;
  }

  /** Leaves out the keys that exist again. They were listed, or follow as changes. */
  private async nextRemovals(removals: RetainedRemovals): Promise<readonly ConsumerEntry[]> {
    if (this.uncheckedRemovals === undefined) {
      const events = await removals.next();
      if (events === undefined) this.removals = undefined;
      this.uncheckedRemovals = this.selectedEntries((events ?? []).map(entryOf));
    }
    const { uncheckedRemovals, bucket } = this;
    const existsResults = await Promise.all(
      uncheckedRemovals.map(({ key }) => this.deps.router.exists(bucket.name, key, linearizableRead)),
    );
    const entries = uncheckedRemovals.filter((_, index) => existsResults[index] === undefined);
    this.chargePage(entries);
    this.uncheckedRemovals = undefined;
    return entries;
  }

  private async nextChanges(): Promise<readonly ConsumerEntry[] | undefined> {
    // A fresh page covers everything that the listing has seen, so `listedRevisionByKey` is obsolete after it.
    const {
      entries,
      since: resumeToken,
      isCaughtUp,
      isReset,
    } = await this.fetchPage(this.listedRevisionByKey.size > 0, longPollMs);
    if (isReset) return undefined;
    const changes = this.unseenChanges(entries).map((entry) =>
      this.settings.isHeadersOnly ? { ...entry, value: undefined } : entry,
    );
    this.chargePage(changes);
    this.resumeToken = resumeToken;
    if (isCaughtUp) this.listedRevisionByKey.clear();
    return changes;
  }

  /** Reads the values that the listing did not keep. A key that is gone becomes a removal, so the count stays right. */
  private async withCurrentValues(entries: readonly ConsumerEntry[]): Promise<readonly ConsumerEntry[]> {
    const keys = entries.filter(({ op, value }) => op === 'put' && value === undefined).map(({ key }) => key);
    if (this.settings.isHeadersOnly || keys.length === 0) return entries;
    const results = await this.deps.router.getMany(this.bucket.name, keys, linearizableRead);
    const currentByKey = new Map(
      results.map((outcome, index) => {
        if (!outcome.ok) throw outcome.error;
        return [keys[index], outcome.result];
      }),
    );
    return entries.map((entry): ConsumerEntry => {
      const { key } = entry;
      if (!currentByKey.has(key) || entry.value !== undefined) return entry;
      const currentEntry = currentByKey.get(key);
      if (currentEntry === undefined) return { ...entry, op: 'del', valueBytes: 0 };
      const { value, revision } = currentEntry;
      if (revision > entry.revision) this.listedRevisionByKey.set(key, revision);
      return { op: 'put', key, revision, value, valueBytes: value.length };
    });
  }

  override close(): void {
    super.close();
    this.listing.clear();
  }
}
