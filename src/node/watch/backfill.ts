/**
 * Backfill: brings a watcher up to date when no node has the changes in memory any more. It sends the keys that were
 * removed, then scans for the keys that were written. A new watch uses it to get all existing keys.
 *
 * Invariants:
 * 1. It sends only changes up to the target revisions, which are fixed when it begins. Later changes follow afterwards.
 * 2. The cursor's `reading` always records the progress, so a page can end whenever its budget is spent, even without
 *    an event.
 */
import { hasCode, isRingraftError, keyAfter, RingraftError, unavailableCodes } from '../../base/index.js';
import { onPassed, type ScanItem } from '../../client/core/index.js';
import { placementBytes, ringHash } from '../../protocol/ring/index.js';
import { KeyChange, type ShardChange } from '../../protocol/wire/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import { changeOf, type ShardFeed } from './bucket-feed.js';
import type { Cursor } from './cursor.js';
import { isSelected } from './prefix-index.js';
import { backfillKind, maxRecordsAPage, minReadMs } from './read-admission.js';
import type { Reading } from './resume-token.js';
import type { FoundValue } from './shared-values.js';

/** Exactly one page of the client's scan, so that the scan prefetches no page that the response has no space for. */
const keysPerScan = 5000;
/**
 * A scan page has already been fetched in full, so it is processed for this long even if the request's read budget is
 * spent.
 */
const minScanUseMs = 20;
/**
 * Failed reads are retried for at most this long while the leaders are reachable, because the watcher may have
 * disconnected.
 */
const maxReadMs = 5000;
/** The number of removals that a leader examines for one response. */
export const removalsPerResponse = 1000;
/**
 * The number of values that all backfills of a node together read at a time. The size of a value is known only after it
 * is read.
 */
const maxValuesPerRead = 64;
const valueBytesPerRead = 256 * 1024;

/** Ends a filtered scan whose page has used up its budget. All matching keys up to `key` have been yielded. */
class PassedKey {
  constructor(readonly key: Buffer) {}
}

const stopAt = (key: Buffer): never => {
  throw new PassedKey(key);
};

export class Backfill {
  private places: ReadonlyMap<number, number> | undefined;
  private valuesPerRead = 1;
  private largestValueBytes = 1;

  constructor(private readonly cursor: Cursor) {}

  /** Starts a backfill by fixing its target revisions. Returns false if a shard's leader does not respond in time. */
  async begin(): Promise<boolean> {
    const { feed } = this.cursor;
    while (!this.cursor.shards.every(({ isKnown }) => isKnown)) {
      if (this.cursor.leftMs === 0) return false;
      if (this.cursor.holdDeadline.lacksLeader) this.cursor.query.turns.release();
      await feed.nextNews(this.cursor.leftMs);
    }
    this.cursor.noteReading({
      // A target is never below the token's revision, because the token may come from a node whose feed was further
      // ahead.
      targets: this.cursor.shards.map(({ revision }, at) => Math.max(revision, this.cursor.since[at] as number)),
      // Even a watcher at revision 0 may have keys, from a page that it did not finish.
      removals: this.cursor.isNew ? undefined : { shard: 0, revision: this.cursor.since[0] as number },
      last: undefined,
    });
    return true;
  }

  /** Reads the next page. Returns false if more remains than there is space or time for. Rejects with BUSY. */
  async read(): Promise<boolean> {
    const { parts, query } = this.cursor;
    const { turns, selection } = query;
    const giveUpMs = parts.clock.nowMs() + maxReadMs;
    while (!turns.isClosed) {
      await turns.take(backfillKind(selection));
      if (turns.isClosed) break;
      try {
        return (await this.readRemovals(this.cursor.reading as Reading)) && (await this.readKeys());
      } catch (error) {
        if (!hasCode(error, unavailableCodes)) throw error;
        if (!this.mayRepeat(error, giveUpMs)) return false;
      }
      await this.cursor.rest();
    }
    return false;
  }

  /** Whether to retry a failed read. Rethrows the error if it is more useful to the watcher than an empty response. */
  private mayRepeat(error: unknown, giveUpMs: number): boolean {
    const { isNew, isReset, query, holdDeadline, parts, leftMs } = this.cursor;
    if (holdDeadline.lacksLeader) return leftMs > 0;
    const isBusy = isRingraftError(error, 'BUSY');
    const isLast = leftMs === 0 && isNew && !isReset && !isRingraftError(error, 'TIMEOUT');
    if (query.events.count === 0 && (isBusy || isLast)) throw error;
    return !isBusy && leftMs > 0 && parts.clock.nowMs() < giveUpMs;
  }

  private async readRemovals(reading: Reading): Promise<boolean> {
    const { removals, targets } = reading;
    if (removals === undefined) return true;
    const { turns } = this.cursor.query;
    let { shard: at, revision } = removals;
    for (let pages = 0; at < this.cursor.shards.length; ) {
      if (revision >= (targets[at] as number)) {
        revision = this.cursor.since[++at] ?? 0;
        continue;
      }
      this.cursor.noteReading({ ...reading, removals: { shard: at, revision } });
      if (pages++ > 0 && turns.isSpent()) return turns.cut();
      const told = await this.cursor.removalsAfter(this.cursor.shards[at] as ShardFeed, revision);
      if (told === undefined)
        throw new RingraftError(
          'NO_LEADER',
          'a shard leader did not respond to a request for deleted keys; retry the watch',
        );
      if (told.isForgotten) {
        this.beginAnew(targets);
        return true;
      }
      // The budget is charged by revisions, because the leader also reads the removals of other buckets without sending
      // them.
      turns.spend(Math.min(removalsPerResponse, told.revision - revision));
      if (!this.addRemovals(told.changes, reading, at)) return false;
      revision = told.revision;
    }
    this.cursor.noteReading({ targets, removals: undefined, last: undefined });
    return true;
  }

  private addRemovals(removals: readonly ShardChange[], reading: Reading, at: number): boolean {
    for (const removal of removals) {
      if (removal.revision > (reading.targets[at] as number)) break;
      if (!isSelected(this.cursor.query.selection, removal.key)) continue;
      if (!this.cursor.add(changeOf(removal))) return false;
      this.cursor.noteReading({ ...reading, removals: { shard: at, revision: removal.revision } });
    }
    return true;
  }

  /** Resets the watch to a full listing, because the record of removed keys no longer reaches back far enough. */
  private beginAnew(targets: Reading['targets']): void {
    this.cursor.startOver('expired');
    this.cursor.noteReading({ targets, removals: undefined, last: undefined });
  }

  private async readKeys(): Promise<boolean> {
    const reading = this.cursor.reading as Reading;
    const { selection } = this.cursor.query;
    const isWhole = selection.isExact && this.isFirst ? await this.readOne(selection.prefix) : await this.readRange();
    // Keys that were removed during the scan are missing from it, so the watcher must also reach the leaders' current
    // revisions.
    if (!isWhole || !(await this.cursor.reachNow())) return false;
    this.cursor.startLive(reading.targets);
    return true;
  }

  /** Whether the watcher has no data yet. */
  private get isFirst(): boolean {
    return this.cursor.since.every((revision) => revision === 0);
  }

  private get scanOptions() {
    const timeoutMs = Math.max(minReadMs, Math.min(maxReadMs, this.cursor.leftMs));
    return { consistency: 'linearizable', available: false, timeoutMs } as const;
  }

  private async readOne(key: Buffer): Promise<boolean> {
    const { parts, query } = this.cursor;
    const [found] = await parts.watch.readMany([key]);
    if (found === undefined || !this.isOfReading(found.revision, 0)) return true;
    // Only a key with a {tag} can be attached to a lease, and only a scan reports the lease.
    if (placementBytes(key).length === key.length) return this.cursor.add(this.putOf(key, found));
    const options = { gte: key, lt: keyAfter(key), keysOnly: true, withOver: true, ...this.scanOptions };
    for await (const { revision, lease } of parts.client.scan(query.bucket.name, options)) {
      if (this.isOfReading(revision, 0)) return this.cursor.add(this.putOf(key, found, lease));
    }
    // The key was changed or removed meanwhile. That change is sent after the backfill.
    return true;
  }

  /**
   * Whether a revision belongs to this backfill. A key that is newer than the target is sent with the later changes;
   * raising `ahead` keeps the watcher from counting as caught up until then.
   */
  private isOfReading(revision: number, at: number): boolean {
    if (revision <= ((this.cursor.reading as Reading).targets[at] as number))
      return revision > (this.cursor.since[at] as number);
    this.cursor.mustReach(at, revision);
    return false;
  }

  private putOf(key: Buffer, found: FoundValue, lease?: ScanItem['lease']): Change {
    const bucketId = this.cursor.query.bucket.id;
    return { kind: KeyChange.Put, bucketId, key, ...found, ...(lease && { isLeased: true }) };
  }

  private async readRange(): Promise<boolean> {
    const { turns } = this.cursor.query;
    for (;;) {
      const outcome = await this.readSome();
      if (outcome === 'all' || outcome === 'no room') return outcome === 'all';
      if (turns.isSpent()) return turns.cut();
    }
  }

  /** With a filter, the scan could examine the whole bucket between two items, so it ends with a `PassedKey` instead. */
  private async *filtered(): AsyncGenerator<ScanItem | PassedKey> {
    try {
      yield* this.scan();
    } catch (error) {
      if (!(error instanceof PassedKey)) throw error;
      yield error;
    }
  }

  private scan(): AsyncIterable<ScanItem> {
    const { isFirst } = this;
    const { last } = this.cursor.reading as Reading;
    const { bucket, selection } = this.cursor.query;
    const { prefix, isExact, filter } = selection;
    return this.cursor.parts.client.scan(bucket.name, {
      ...(isExact ? { gte: prefix, lt: keyAfter(prefix) } : { prefix }),
      ...(filter && { filter: filter.patterns, [onPassed]: stopAt }),
      ...(last === undefined ? {} : { gte: keyAfter(last) }),
      // Expired keys are included: a watcher with an older value must learn that the newer one has expired, by
      // whichever node's clock.
      keysOnly: !isFirst,
      withExpiry: true,
      withOver: !isFirst,
      limit: keysPerScan,
      ...this.scanOptions,
    });
  }

  private async readSome(): Promise<'all' | 'some' | 'no room'> {
    const { isFirst } = this;
    const { clock } = this.cursor.parts;
    const { turns } = this.cursor.query;
    let changed: ScanItem[] = [];
    let keys = 0;
    let last: Buffer | undefined;
    let usedUntilMs: number | undefined;
    let isCut = false;
    for await (const item of this.cursor.query.selection.filter === undefined ? this.scan() : this.filtered()) {
      usedUntilMs ??= clock.nowMs() + minScanUseMs;
      last = item.key;
      if (item instanceof PassedKey) {
        turns.spend(maxRecordsAPage);
        isCut = true;
        break;
      }
      turns.spend(1);
      if (this.isOfReading(item.revision, this.placeOf(item.key))) {
        if (!isFirst) changed.push(item);
        else if (!this.addItem(item)) return 'no room';
      }
      if (changed.length >= this.valuesPerRead) {
        if (!(await this.addChanged(changed))) return 'no room';
        changed = [];
      }
      isCut = ++keys === keysPerScan || (clock.nowMs() >= usedUntilMs && turns.isSpent());
      if (isCut) break;
    }
    if (!(await this.addChanged(changed))) return 'no room';
    if (!isCut) return 'all';
    this.cursor.noteReading({ ...(this.cursor.reading as Reading), last });
    return 'some';
  }

  private placeOf(key: Buffer): number {
    const { parts, shards } = this.cursor;
    this.places ??= new Map(shards.map(({ shardId }, at) => [shardId, at]));
    return this.places.get(parts.shardAt(ringHash(key))) ?? -1;
  }

  private addItem({ key, value, revision, expiresAtMs = 0, lease }: ScanItem): boolean {
    if (!this.cursor.add(this.putOf(key, { value, revision, expiresAtMs }, lease))) return false;
    this.cursor.noteReading({ ...(this.cursor.reading as Reading), last: key });
    return true;
  }

  /** Sends an expiry for a key that was written after the watcher's position and has expired since. */
  private addExpired(key: Buffer, revision: number): boolean {
    const change = { kind: KeyChange.Expire, bucketId: this.cursor.query.bucket.id, key, revision };
    if (!this.cursor.add({ ...change, value: undefined, expiresAtMs: 0 })) return false;
    this.cursor.noteReading({ ...(this.cursor.reading as Reading), last: key });
    return true;
  }

  /**
   * Reads and sends the values of changed keys. A key that was removed or written again meanwhile is sent after the
   * backfill.
   */
  private async addChanged(items: readonly ScanItem[]): Promise<boolean> {
    if (items.length === 0) return true;
    const found = await this.cursor.parts.watch.readMany(items.map(({ key }) => key));
    this.noteSizes(found);
    for (const [at, { key, revision, expiresAtMs = 0, lease }] of items.entries()) {
      const now = found[at];
      if (now === undefined && expiresAtMs > 0 && !this.addExpired(key, revision)) return false;
      if (now === undefined || !this.isOfReading(now.revision, this.placeOf(key))) continue;
      if (!this.addItem({ key, ...now, ...(lease && { lease }) })) return false;
    }
    return true;
  }

  /** Adapts the batch size, which grows only while the values are small. */
  private noteSizes(found: readonly (FoundValue | undefined)[]): void {
    for (const one of found) this.largestValueBytes = Math.max(this.largestValueBytes, one?.value.length ?? 0);
    const share = maxValuesPerRead / Math.max(1, this.cursor.query.turns.queues.running('backfills'));
    const fitting = valueBytesPerRead / this.largestValueBytes;
    this.valuesPerRead = Math.max(1, Math.floor(Math.min(4 * this.valuesPerRead, share, fitting)));
  }
}
