/**
 * Backfill: brings a watcher up to date when no node has the changes in memory any more. It sends the keys that were
 * removed, then scans for the keys that were written. A new watch uses it to get all existing keys.
 *
 * Invariants:
 * 1. It sends only changes up to the target revisions, which are fixed when it begins. Later changes follow afterwards.
 * 2. The cursor's `backfillProgress` always records the progress, so a page can end whenever its budget is spent, even without
 *    an event.
 */
import { hasCode, isRingraftError, keyAfter, RingraftError, unavailableCodes } from '../../../base/index.js';
import { onPassed, type ScanItem } from '../../../protocol/calls/index.js';
import { placementBytes, ringHash } from '../../../protocol/ring/index.js';
import { KeyChange, type ShardChange } from '../../../protocol/wire/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import { isSelected } from '../prefix-index.js';
import { backfillReadKind, maxRecordsPerPage, minReadTimeoutMs } from '../read-admission.js';
import type { BackfillProgress, Revisions } from '../resume-token.js';
import { type ShardFeed, toChangeRingEntry } from './bucket-feed.js';
import type { WatchCursor } from './cursor.js';
import { isRemovedAfter } from './missing-keys.js';
import type { FoundValue } from './shared-values.js';

/** Exactly one page of the router's scan, so that the scan prefetches no page that the response has no space for. */
const keysPerScan = 5000;
/**
 * A scan page has already been fetched in full, so it is processed for this long even if the request's read budget is
 * spent.
 */
const minScanProcessingMs = 20;
/**
 * Failed reads are retried for at most this long while the leaders are reachable, because the watcher may have
 * disconnected.
 */
const maxReadRetryMs = 5000;
/** The number of removals that a leader examines for one response. */
export const removalsPerResponse = 1000;
/**
 * The number of values that all backfills of a node together read at a time. The size of a value is known only after it
 * is read.
 */
const maxValuesPerRead = 64;
const valueBytesPerRead = 256 * 1024;

/** Ends a filtered scan whose page has used up its budget. All matching keys up to `key` have been yielded. */
class ScanBudgetStop {
  constructor(readonly key: Buffer) {}
}

const throwScanBudgetStop = (key: Buffer): never => {
  throw new ScanBudgetStop(key);
};

const silentLeaderError = (): RingraftError =>
  new RingraftError('NO_LEADER', 'a shard leader did not respond to a request for removed keys; retry the watch');

export class Backfill {
  /** The feed's revisions when the current scan began. A key that the scan finds can only have been removed after them. */
  private revisionsBeforeScan: Revisions = [];
  private indexByShard: ReadonlyMap<number, number> | undefined;
  private valuesPerRead = 1;
  private largestValueBytes = 1;

  constructor(private readonly cursor: WatchCursor) {}

  /** Starts a backfill by fixing its target revisions. Returns false if a shard's leader does not respond in time. */
  async fixTargetRevisions(): Promise<boolean> {
    const { feed } = this.cursor;
    while (!this.cursor.shards.every(({ isRevisionKnown }) => isRevisionKnown)) {
      if (this.cursor.remainingMs === 0) return false;
      if (this.cursor.holdDeadline.isLeaderUnreachable) this.cursor.query.readAdmission.releaseBeforeWaiting();
      await feed.waitForUpdate(this.cursor.remainingMs);
    }
    this.cursor.setBackfillProgress({
      // A target is never below the token's revision, because the token may come from a node whose feed was further
      // ahead.
      targets: this.cursor.shards.map(({ revision }, shardIndex) =>
        Math.max(revision, this.cursor.since[shardIndex] as number),
      ),
      // Even a watcher at revision 0 may have keys, from a page that it did not finish.
      removals: this.cursor.lacksPosition ? undefined : { shard: 0, revision: this.cursor.since[0] as number },
      lastKey: undefined,
    });
    return true;
  }

  /** Reads the next page. Returns false if more remains than there is space or time for. Rejects with BUSY. */
  async read(): Promise<boolean> {
    const { deps, query } = this.cursor;
    const { readAdmission, selection } = query;
    const retryDeadlineMs = deps.clock.nowMs() + maxReadRetryMs;
    while (!readAdmission.isClosed) {
      await readAdmission.acquire(backfillReadKind(selection));
      if (readAdmission.isClosed) break;
      try {
        return (await this.readRemovals(this.cursor.backfillProgress as BackfillProgress)) && (await this.readKeys());
      } catch (error) {
        if (!hasCode(error, unavailableCodes)) throw error;
        if (!this.shouldRetry(error, retryDeadlineMs)) return false;
      }
      await this.cursor.backOff();
    }
    return false;
  }

  /** Whether to retry a failed read. Rethrows the error if it is more useful to the watcher than an empty response. */
  private shouldRetry(error: unknown, retryDeadlineMs: number): boolean {
    const { lacksPosition, isReset, query, holdDeadline, deps, remainingMs } = this.cursor;
    if (holdDeadline.isLeaderUnreachable) return remainingMs > 0;
    const isBusy = isRingraftError(error, 'BUSY');
    const isLastAttempt = remainingMs === 0 && lacksPosition && !isReset && !isRingraftError(error, 'TIMEOUT');
    if (query.events.count === 0 && (isBusy || isLastAttempt)) throw error;
    return !isBusy && remainingMs > 0 && deps.clock.nowMs() < retryDeadlineMs;
  }

  private async readRemovals(backfillProgress: BackfillProgress): Promise<boolean> {
    const { removals, targets } = backfillProgress;
    if (removals === undefined) return true;
    const { readAdmission } = this.cursor.query;
    let { shard: shardIndex, revision } = removals;
    for (let pageCount = 0; shardIndex < this.cursor.shards.length;) {
      if (revision >= (targets[shardIndex] as number)) {
        revision = this.cursor.since[++shardIndex] ?? 0;
        continue;
      }
      this.cursor.setBackfillProgress({ ...backfillProgress, removals: { shard: shardIndex, revision } });
      if (pageCount++ > 0 && readAdmission.isBudgetSpent()) return readAdmission.recordTruncation();
      const removalsPage = await this.cursor.fetchRemovalsAfter(this.cursor.shards[shardIndex] as ShardFeed, revision);
      if (removalsPage === undefined) throw silentLeaderError();
      if (removalsPage.isForgotten) {
        this.restartAsListing(targets);
        return true;
      }
      // The budget is charged by revisions, because the leader also reads the removals of other buckets without sending
      // them.
      readAdmission.chargeRecords(Math.min(removalsPerResponse, removalsPage.revision - revision));
      if (!this.addRemovals(removalsPage.changes, backfillProgress, shardIndex)) return false;
      revision = removalsPage.revision;
    }
    this.cursor.setBackfillProgress({ targets, removals: undefined, lastKey: undefined });
    return true;
  }

  private addRemovals(
    removals: readonly ShardChange[],
    backfillProgress: BackfillProgress,
    shardIndex: number,
  ): boolean {
    for (const removal of removals) {
      if (removal.revision > (backfillProgress.targets[shardIndex] as number)) break;
      if (!isSelected(this.cursor.query.selection, removal.key)) continue;
      if (!this.cursor.addChangeEvent(toChangeRingEntry(removal))) return false;
      this.cursor.setBackfillProgress({
        ...backfillProgress,
        removals: { shard: shardIndex, revision: removal.revision },
      });
    }
    return true;
  }

  /** Resets the watch to a full listing, because the record of removed keys no longer reaches back far enough. */
  private restartAsListing(targets: BackfillProgress['targets']): void {
    this.cursor.resetWatcher('expired');
    this.cursor.setBackfillProgress({ targets, removals: undefined, lastKey: undefined });
  }

  private async readKeys(): Promise<boolean> {
    const backfillProgress = this.cursor.backfillProgress as BackfillProgress;
    const { selection } = this.cursor.query;
    const isComplete =
      selection.isExact && this.isInitialListing
        ? await this.readSingleKey(selection.prefix)
        : await this.scanKeyRange();
    // Keys that were removed during the scan are missing from it, so the watcher must also reach the leaders' current
    // revisions.
    if (!isComplete || !(await this.cursor.syncUntilLeadersRespond())) return false;
    this.cursor.switchToLiveChanges(backfillProgress.targets);
    return true;
  }

  /** Whether the watcher has no data yet. */
  private get isInitialListing(): boolean {
    return this.cursor.since.every((revision) => revision === 0);
  }

  private get scanOptions() {
    const timeoutMs = Math.max(minReadTimeoutMs, Math.min(maxReadRetryMs, this.cursor.remainingMs));
    return { consistency: 'linearizable', available: false, timeoutMs } as const;
  }

  private async readSingleKey(key: Buffer): Promise<boolean> {
    const { deps, query } = this.cursor;
    const [stored] = await deps.watch.readValues([key]);
    if (stored === undefined || !this.isInBackfill(stored.revision, 0)) return true;
    // Only a key with a {tag} can be attached to a lease, and only a scan reports the lease.
    if (placementBytes(key).length === key.length) return this.cursor.addChangeEvent(this.toPutChange(key, stored));
    const options = { gte: key, lt: keyAfter(key), keysOnly: true, withOver: true, ...this.scanOptions };
    for await (const { revision, lease } of deps.router.scan(query.bucket.name, options)) {
      if (this.isInBackfill(revision, 0)) return this.cursor.addChangeEvent(this.toPutChange(key, stored, lease));
    }
    // The key was changed or removed meanwhile. That change is sent after the backfill.
    return true;
  }

  /**
   * Whether a revision belongs to this backfill. A key that is newer than the target is sent with the later changes;
   * raising `ahead` keeps the watcher from counting as caught up until then.
   */
  private isInBackfill(revision: number, shardIndex: number): boolean {
    if (revision <= ((this.cursor.backfillProgress as BackfillProgress).targets[shardIndex] as number))
      return revision > (this.cursor.since[shardIndex] as number);
    this.cursor.raiseCatchUpRevision(shardIndex, revision);
    return false;
  }

  private toPutChange(key: Buffer, stored: FoundValue, lease?: ScanItem['lease']): ChangeRingEntry {
    const bucketId = this.cursor.query.bucket.id;
    return { kind: KeyChange.Put, bucketId, key, ...stored, ...(lease && { isLeased: true }) };
  }

  private async scanKeyRange(): Promise<boolean> {
    const { readAdmission } = this.cursor.query;
    for (;;) {
      const outcome = await this.readScanPage();
      if (outcome === 'all' || outcome === 'page full') return outcome === 'all';
      if (readAdmission.isBudgetSpent()) return readAdmission.recordTruncation();
    }
  }

  /** With a filter, the scan could examine the whole bucket between two items, so it ends with a `ScanBudgetStop` instead. */
  private async *scanFiltered(): AsyncGenerator<ScanItem | ScanBudgetStop> {
    try {
      yield* this.scan();
    } catch (error) {
      if (!(error instanceof ScanBudgetStop)) throw error;
      yield error;
    }
  }

  private scan(): AsyncIterable<ScanItem> {
    const { isInitialListing } = this;
    const { lastKey } = this.cursor.backfillProgress as BackfillProgress;
    const { bucket, selection } = this.cursor.query;
    const { prefix, isExact, filter } = selection;
    return this.cursor.deps.router.scan(bucket.name, {
      ...(isExact ? { gte: prefix, lt: keyAfter(prefix) } : { prefix }),
      ...(filter && { filter: filter.patterns, [onPassed]: throwScanBudgetStop }),
      ...(lastKey === undefined ? {} : { gte: keyAfter(lastKey) }),
      // Expired keys are included: a watcher with an older value must learn that the newer one has expired, by
      // whichever node's clock.
      keysOnly: !isInitialListing,
      withExpiry: true,
      withOver: !isInitialListing,
      limit: keysPerScan,
      ...this.scanOptions,
    });
  }

  private async readScanPage(): Promise<'all' | 'some' | 'page full'> {
    const { isInitialListing } = this;
    const { clock } = this.cursor.deps;
    const { readAdmission } = this.cursor.query;
    let changedItems: ScanItem[] = [];
    let keyCount = 0;
    let lastKey: Buffer | undefined;
    let processUntilMs: number | undefined;
    let isTruncated = false;
    this.revisionsBeforeScan = this.cursor.shards.map(({ revision }) => revision);
    for await (const item of this.cursor.query.selection.filter === undefined ? this.scan() : this.scanFiltered()) {
      processUntilMs ??= clock.nowMs() + minScanProcessingMs;
      lastKey = item.key;
      if (item instanceof ScanBudgetStop) {
        readAdmission.chargeRecords(maxRecordsPerPage);
        isTruncated = true;
        break;
      }
      readAdmission.chargeRecords(1);
      if (this.isInBackfill(item.revision, this.shardIndexOf(item.key))) {
        if (!isInitialListing) changedItems.push(item);
        else if (!this.addScannedKey(item)) return 'page full';
      }
      if (changedItems.length >= this.valuesPerRead) {
        if (!(await this.readAndAddChangedKeys(changedItems))) return 'page full';
        changedItems = [];
      }
      isTruncated = ++keyCount === keysPerScan || (clock.nowMs() >= processUntilMs && readAdmission.isBudgetSpent());
      if (isTruncated) break;
    }
    if (!(await this.readAndAddChangedKeys(changedItems))) return 'page full';
    if (!isTruncated) return 'all';
    this.cursor.setBackfillProgress({ ...(this.cursor.backfillProgress as BackfillProgress), lastKey });
    return 'some';
  }

  private shardIndexOf(key: Buffer): number {
    const { deps, shards } = this.cursor;
    this.indexByShard ??= new Map(shards.map(({ shardId }, shardIndex) => [shardId, shardIndex]));
    return this.indexByShard.get(deps.shardAt(ringHash(key))) ?? -1;
  }

  private addScannedKey({ key, value, revision, expiresAtMs = 0, lease }: ScanItem): boolean {
    if (!this.cursor.addChangeEvent(this.toPutChange(key, { value, revision, expiresAtMs }, lease))) return false;
    this.cursor.setBackfillProgress({ ...(this.cursor.backfillProgress as BackfillProgress), lastKey: key });
    return true;
  }

  /** Of the scanned keys that a read has not found, those that have expired. */
  private async expiredAmong(missingItems: readonly ScanItem[]): Promise<ReadonlySet<ScanItem>> {
    const expiredItems = new Set<ScanItem>();
    const candidates = missingItems.filter(({ expiresAtMs = 0 }) => expiresAtMs > 0);
    if (candidates.length === 0) return expiredItems;
    const shardIndexes = new Set(candidates.map(({ key }) => this.shardIndexOf(key)));
    if ((await this.cursor.syncWithLeaders([...shardIndexes])).length > 0) throw silentLeaderError();
    for (const item of candidates) {
      const shardIndex = this.shardIndexOf(item.key);
      const seenAtRevision = Math.max(item.revision, this.revisionsBeforeScan[shardIndex] as number);
      const isRemoved = await isRemovedAfter(this.cursor, shardIndex, item.key, seenAtRevision);
      if (isRemoved === undefined) throw silentLeaderError();
      if (!isRemoved) expiredItems.add(item);
    }
    return expiredItems;
  }

  /** Sends an expiry for a key that was written after the watcher's position and has expired since. */
  private addExpiryEvent(key: Buffer, revision: number): boolean {
    const change = { kind: KeyChange.Expire, bucketId: this.cursor.query.bucket.id, key, revision };
    if (!this.cursor.addChangeEvent({ ...change, value: undefined, expiresAtMs: 0 })) return false;
    this.cursor.setBackfillProgress({ ...(this.cursor.backfillProgress as BackfillProgress), lastKey: key });
    return true;
  }

  /**
   * Reads and sends the values of changed keys. A key that was removed or written again meanwhile is sent after the
   * backfill.
   */
  private async readAndAddChangedKeys(items: readonly ScanItem[]): Promise<boolean> {
    if (items.length === 0) return true;
    const values = await this.cursor.deps.watch.readValues(items.map(({ key }) => key));
    this.adaptBatchSize(values);
    const expiredItems = await this.expiredAmong(items.filter((_, index) => values[index] === undefined));
    for (const [index, item] of items.entries()) {
      const { key, revision, lease } = item;
      const current = values[index];
      if (expiredItems.has(item) && !this.addExpiryEvent(key, revision)) return false;
      if (current === undefined || !this.isInBackfill(current.revision, this.shardIndexOf(key))) continue;
      if (!this.addScannedKey({ key, ...current, ...(lease && { lease }) })) return false;
    }
    return true;
  }

  /** Adapts the batch size, which grows only while the values are small. */
  private adaptBatchSize(values: readonly (FoundValue | undefined)[]): void {
    for (const value of values) this.largestValueBytes = Math.max(this.largestValueBytes, value?.value.length ?? 0);
    const fairValuesPerRead =
      maxValuesPerRead / Math.max(1, this.cursor.query.readAdmission.queues.runningCount('backfills'));
    const valuesThatFit = valueBytesPerRead / this.largestValueBytes;
    this.valuesPerRead = Math.max(1, Math.floor(Math.min(4 * this.valuesPerRead, fairValuesPerRead, valuesThatFit)));
  }
}
