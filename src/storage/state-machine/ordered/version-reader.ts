/**
 * Reads the versions of an ordered bucket in the order of their revisions: recent ones from memory, others through the
 * revision index.
 *
 * Invariants:
 * 1. A page has every selected version in its range that was retained during the whole read.
 * 2. A version that is left out because it was superseded has a successor at or below the page's `head.revision`.
 * 3. One read examines a bounded number of index entries and bytes, whether or not they match.
 * 4. A read with a pin sees no write after the pin's head. It leaves out only versions that were trimmed or dropped since.
 */
import {
  type BucketId,
  bytesToMapKey,
  type Clock,
  emptyBytes,
  orderedPrefixBytes,
  prefixEnd,
  type ShardId,
  userKeyOf,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  emptyBucketHead,
  KeyChange,
  Mark,
  type OrderedKeyVersion,
  traitsOf,
  type VersionPage,
  type VersionQuery,
  type WildcardFilter,
} from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { dataKey, userKeyOfDataKey } from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readPages } from '../records/ranges.js';
import { revisionIndexRange, revisionOfIndexKey } from '../records/revision-index.js';
import type { StoredValue } from '../records/stored-values.js';
import { versionsOf } from '../records/versions.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ValueReader } from '../values/value-reader.js';
import { PinnedBucket, PinnedBuckets } from './pinned-buckets.js';
import type { RecentVersions } from './recent-versions.js';
import { bytesOfVersion } from './version-tail.js';

/** `prefix` is a stored key, so it has at least the bucket's own prefix. */
export type VersionReadQuery = Pick<
  VersionQuery,
  'after' | 'retainedUpTo' | 'isNewestOnly' | 'withoutValues' | 'maxCount' | 'pin'
> & {
  readonly bucketId: BucketId;
  readonly prefix: Buffer;
  readonly isExact: boolean;
  readonly filter?: WildcardFilter | undefined;
  readonly maxBytes: number;
};

export type FoundVersions = Pick<VersionPage, 'versions' | 'upTo' | 'head' | 'isComplete'> &
  Partial<Pick<VersionPage, 'firstHead'>>;

export type VersionReaderDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly reader: ValueReader;
  readonly recentVersions: RecentVersions;
  readonly shardOf: (shardId: ShardId) => ShardState;
};

/** An entry of the revision index. `key` is a stored key. */
type RevisionIndexEntry = { readonly revision: number; readonly key: Buffer };

/** The selected entries up to revision `upTo`. `count` is the number of entries examined for them. */
type IndexPage = { readonly entries: readonly RevisionIndexEntry[]; readonly upTo: number; readonly count: number };

/** A key's record, or why it is yet to be read: it is large, or it was written after the read's pin. */
type FetchedRecord = StoredValue | 'large' | 'pinned' | undefined;

const entriesPerRead = 256;
const maxExaminedEntries = 4096;
const maxReadBytes = 8 * 1024 * 1024;
/** Records up to this size are read together, and larger ones one at a time. */
const maxSmallRecordBytes = 16 * 1024;
/** The keys with a prefix are read directly if there are at most this many, instead of searching the index for them. */
const maxDirectKeys = 256;
/** Lookups in a pin are slow, and cannot skip a large record. A read that makes them ends before its request times out. */
const maxPinnedReadMs = 200;
const pinnedReadsPerBatch = 4;

function keyPredicateOf({ prefix, isExact, filter }: VersionReadQuery): (key: Buffer) => boolean {
  const userPrefix = userKeyOf(prefix);
  return (key) =>
    (isExact
      ? key.equals(userPrefix)
      : key.length >= userPrefix.length && userPrefix.compare(key, 0, userPrefix.length) === 0) &&
    filter?.matches(key) !== false;
}

const withoutValue = (version: OrderedKeyVersion): OrderedKeyVersion => ({ ...version, value: emptyBytes });

export class VersionReader {
  private readonly pipelineWaits: PipelineWaits;
  private readonly pins: PinnedBuckets;
  private readonly runningReads = new Set<Promise<unknown>>();

  constructor(private readonly deps: VersionReaderDeps) {
    this.pipelineWaits = new PipelineWaits(deps.pipeline);
    this.pins = new PinnedBuckets(deps.engine, deps.clock);
  }

  /** Returns undefined if the engine must be read. From this call on, the bucket's new versions are kept in memory. */
  readFromMemory(shardId: ShardId, query: VersionReadQuery): FoundVersions | undefined {
    const shard = this.deps.shardOf(shardId);
    const { bucketId, after, retainedUpTo, maxCount } = query;
    const tail = this.deps.recentVersions.tailOf(shard, bucketId, this.deps.clock.nowMs());
    const head = copyOfHead(shard, bucketId);
    if (maxCount === 0 && query.pin) this.pins.release(query.pin);
    if (maxCount === 0 || after >= head.revision)
      return { versions: [], upTo: Math.min(after, head.revision), head, isComplete: true };
    const tailPage = after < retainedUpTo ? undefined : tail.versionsAfter(after, keyPredicateOf(query), query);
    if (tailPage === undefined) return undefined;
    const versions = query.withoutValues ? tailPage.versions.map(withoutValue) : tailPage.versions;
    return { versions, upTo: tailPage.truncatedAtRevision ?? head.revision, head, isComplete: true };
  }

  /** Rejects with CORRUPT if the state is unreadable. The result is void if the shard's state was replaced meanwhile. */
  readVersions(shardId: ShardId, query: VersionReadQuery): Promise<FoundVersions> {
    const readPromise = this.readFromEngine(this.deps.shardOf(shardId), query).finally(() =>
      this.runningReads.delete(readPromise),
    );
    this.runningReads.add(readPromise);
    return readPromise;
  }

  hasPin(name: string | undefined): boolean {
    return this.pins.get(name ?? '') !== undefined;
  }

  /** A live view. */
  headOf(shardId: ShardId, bucketId: BucketId): FoundVersions['head'] {
    return this.deps.shardOf(shardId).bucketHeads.headOf(bucketId) ?? emptyBucketHead;
  }

  /** Called periodically, to free the memory of buckets that are no longer read. */
  sweep(nowMs: number): void {
    this.deps.recentVersions.sweep(nowMs);
    this.pins.releaseIdleOrExcessPins(nowMs);
  }

  /** Resolves once no read uses the engine any more. */
  async stop(): Promise<void> {
    this.pipelineWaits.stop();
    await Promise.allSettled(this.runningReads);
    await this.pins.stop();
  }

  /** Pins the bucket if this is the first read of a listing. */
  private getOrCreatePin(
    shard: ShardState,
    { pin: name, bucketId, prefix, retainedUpTo }: VersionReadQuery,
  ): PinnedBucket | undefined {
    const { engine, pipeline } = this.deps;
    const { pipelineWaits } = this;
    if (!name) return undefined;
    const head = copyOfHead(shard, bucketId);
    let pin = this.pins.get(name);
    if (pin !== undefined || retainedUpTo <= head.revision || pipelineWaits.isStopped) return pin;
    const indexRange = revisionIndexRange(ringHash(prefix.subarray(0, orderedPrefixBytes)), bucketId);
    pin = new PinnedBucket(engine, bucketId, head, indexRange, (action) =>
      pipelineWaits.until((done) =>
        pipeline.whenWrittenExactly(shard, () => {
          if (!pipelineWaits.isStopped) action();
          done();
        }),
      ),
    );
    this.pins.add(name, pin);
    return pin;
  }

  private async readFromEngine(shard: ShardState, query: VersionReadQuery): Promise<FoundVersions> {
    const { bucketId, maxBytes, maxCount } = query;
    const pin = this.getOrCreatePin(shard, query);
    const lastRevision = (pin?.head ?? copyOfHead(shard, bucketId)).revision;
    const versions: OrderedKeyVersion[] = [];
    const pageEndingAt = (upTo: number): FoundVersions => ({
      versions,
      upTo,
      head: pin?.head ?? copyOfHead(shard, bucketId),
      isComplete: false,
      ...(pin && { firstHead: lastRevision }),
    });
    const recentPages = pin === undefined ? this.recentEntries(shard, query, lastRevision) : undefined;
    if (pin !== undefined) await pin.ready;
    else if (!query.isExact && recentPages === undefined) await this.pipelineWaits.untilWritten(shard);
    if (this.pipelineWaits.isStopped) return pageEndingAt(query.after);
    const { clock } = this.deps;
    const deadlineMs = pin === undefined ? Number.POSITIVE_INFINITY : clock.nowMs() + maxPinnedReadMs;
    const isOverBudget = (): boolean => readBytes > maxReadBytes || (readBytes > 0 && clock.nowMs() > deadlineMs);
    let [bytes, readBytes, examinedCount] = [0, 0, 0];
    for await (const { entries, upTo, count } of recentPages ?? this.entriesOf(query, lastRevision, pin)) {
      const keys = entries.map(({ key }) => key);
      const records = await this.recordsOf(bucketId, keys, pin);
      for (const [i, { revision, key }] of entries.entries()) {
        if (pin !== undefined && hasDropped(records.get(bytesToMapKey(key)), revision, query))
          records.set(bytesToMapKey(key), 'pinned');
        let record = records.get(bytesToMapKey(key));
        if (typeof record === 'string' && isOverBudget()) return pageEndingAt(revision - 1);
        while (typeof record === 'string') {
          readBytes += await this.readDeferredRecords(bucketId, records, keys.slice(i), pin);
          record = records.get(bytesToMapKey(key));
        }
        const version = record && versionIn(shard, query, { revision, key }, record);
        if (version === undefined) continue;
        bytes += bytesOfVersion(version);
        if (bytes > maxBytes && versions.length > 0) return pageEndingAt(revision - 1);
        if (versions.push(version) >= maxCount) return pageEndingAt(revision);
      }
      examinedCount += count;
      if (examinedCount >= maxExaminedEntries || this.pipelineWaits.isStopped) return pageEndingAt(upTo);
    }
    return pageEndingAt(lastRevision);
  }

  /**
   * Like `entriesOf`, if a few entries from the tail are all. It spares a write of the engine and several reads. The tail
   * also has versions that are no longer retained, which the records then reveal.
   */
  private recentEntries(
    shard: ShardState,
    query: VersionReadQuery,
    lastRevision: number,
  ): readonly IndexPage[] | undefined {
    const tail = this.deps.recentVersions.tailOf(shard, query.bucketId, this.deps.clock.nowMs());
    const limits = { maxCount: entriesPerRead, maxBytes: Number.POSITIVE_INFINITY };
    const tailPage = query.isExact ? undefined : tail.versionsAfter(query.after, keyPredicateOf(query), limits);
    if (tailPage === undefined || tailPage.truncatedAtRevision !== undefined) return undefined;
    const bucketPrefix = query.prefix.subarray(0, orderedPrefixBytes);
    const entries = tailPage.versions.map(({ revision, key }) => ({
      revision,
      key: Buffer.concat([bucketPrefix, key]),
    }));
    // The records of the second part are read only if the first does not fill the page.
    const entryGroups = [entries.slice(0, query.maxCount), entries.slice(query.maxCount)];
    return entryGroups.flatMap((group) =>
      group.length === 0 ? [] : { entries: group, upTo: group.at(-1)?.revision ?? lastRevision, count: 0 },
    );
  }

  /** Yields the selected entries up to revision `lastRevision`. */
  private async *entriesOf(
    query: VersionReadQuery,
    lastRevision: number,
    pin: PinnedBucket | undefined,
  ): AsyncGenerator<IndexPage> {
    const { bucketId, prefix, after } = query;
    const directEntries = await this.entriesByKey(query, lastRevision, pin);
    if (directEntries !== undefined) {
      yield { entries: directEntries, upTo: lastRevision, count: 0 };
      return;
    }
    const { engine } = this.deps;
    const [isSelected, pairVerifier] = [keyPredicateOf(query), new PairVerifier(engine)];
    const bucketPrefix = prefix.subarray(0, orderedPrefixBytes);
    const pageSize = Math.min(
      entriesPerRead,
      bucketPrefix.length === prefix.length && query.filter === undefined ? query.maxCount : entriesPerRead,
    );
    const range = revisionIndexRange(ringHash(bucketPrefix), bucketId, after, lastRevision);
    for await (const pairs of pin?.pages(range, pageSize) ?? readPages(engine, range, pageSize)) {
      if (pin === undefined) await pairVerifier.verify(pairs);
      const entries = pairs
        .filter(([, key]) => isSelected(key))
        .map(([entry, key]) => ({ revision: revisionOfIndexKey(entry), key: Buffer.concat([bucketPrefix, key]) }));
      yield { entries, upTo: revisionOfIndexKey(pairs.at(-1)?.[0] as Buffer), count: pairs.length };
    }
  }

  /** The entries of one key, or of a few small ones with a prefix. Undefined if the revision index is the cheaper way. */
  private async entriesByKey(
    query: VersionReadQuery,
    lastRevision: number,
    pin: PinnedBucket | undefined,
  ): Promise<readonly RevisionIndexEntry[] | undefined> {
    const { bucketId, prefix, isExact, after } = query;
    if (!isExact && (prefix.length === orderedPrefixBytes || lastRevision - after <= maxExaminedEntries))
      return undefined;
    const candidateKeys = isExact ? [prefix] : await this.keysWithPrefix(bucketId, prefix);
    const keys = candidateKeys?.filter((key) => query.filter?.matches(userKeyOf(key)) !== false);
    if (keys === undefined) return undefined;
    const records = await this.recordsOf(bucketId, keys, pin);
    const entries: RevisionIndexEntry[] = [];
    let readBytes = 0;
    for (const [i, key] of keys.entries()) {
      let record = records.get(bytesToMapKey(key));
      while (typeof record === 'string') {
        if (!isExact && (record === 'large' || readBytes > maxReadBytes)) return undefined;
        readBytes += await this.readDeferredRecords(bucketId, records, keys.slice(i), pin);
        record = records.get(bytesToMapKey(key));
      }
      for (const { revision } of record === undefined ? [] : versionsOf(record))
        if (revision > after && revision <= lastRevision) entries.push({ revision, key });
    }
    return entries.sort((a, b) => a.revision - b.revision);
  }

  /** Undefined if there are more than `maxDirectKeys`. */
  private async keysWithPrefix(bucketId: BucketId, prefix: Buffer): Promise<readonly Buffer[] | undefined> {
    const ringPosition = ringHash(prefix);
    const lt = dataKey(bucketId, ringPosition, prefixEnd(prefix) as Buffer);
    const keys: Buffer[] = [];
    for await (const pairs of readPages(this.deps.engine, {
      gte: dataKey(bucketId, ringPosition, prefix),
      lt,
      keysOnly: true,
    })) {
      for (const [key] of pairs) keys.push(Buffer.from(userKeyOfDataKey(key)));
      if (keys.length > maxDirectKeys) return undefined;
    }
    return keys;
  }

  private async recordsOf(
    bucketId: BucketId,
    keys: readonly Buffer[],
    pin: PinnedBucket | undefined,
  ): Promise<Map<string, FetchedRecord>> {
    const distinctKeys = [...new Map(keys.map((key) => [bytesToMapKey(key), key]))];
    const { reader } = this.deps;
    // A fetch waits for a thread of the engine even if it has nothing to read.
    if (
      distinctKeys.every(([, key]) => (reader.cachedStoredBytes({ bucketId, key }) ?? Infinity) <= maxSmallRecordBytes)
    ) {
      const cachedRecords = distinctKeys.map(([, key]) => reader.peek(bucketId, key));
      if (!cachedRecords.includes(undefined))
        return new Map(distinctKeys.map(([name], i) => [name, recordAsOfPin(pin, cachedRecords[i] ?? undefined)]));
    }
    const largeIndexes = new Set<number>();
    const skipLarge = { maxBytes: maxSmallRecordBytes, onSkipped: (i: number): void => void largeIndexes.add(i) };
    const fetchedRecords = await this.fetch(
      bucketId,
      distinctKeys.map(([, key]) => key),
      skipLarge,
    );
    return new Map(
      distinctKeys.map(([name], i) => [name, largeIndexes.has(i) ? 'large' : recordAsOfPin(pin, fetchedRecords[i])]),
    );
  }

  /** Reads the record of the first key, which `recordsOf` has left out, and a few more from the pin. Returns their size. */
  private async readDeferredRecords(
    bucketId: BucketId,
    records: Map<string, FetchedRecord>,
    keys: readonly Buffer[],
    pin: PinnedBucket | undefined,
  ): Promise<number> {
    const firstKey = keys[0] as Buffer;
    if (pin === undefined || records.get(bytesToMapKey(firstKey)) === 'large') {
      const [record] = await this.fetch(bucketId, [firstKey]);
      records.set(bytesToMapKey(firstKey), recordAsOfPin(pin, record));
      return record?.encoded.length ?? 0;
    }
    const keysToRead = new Map<string, Buffer>();
    for (const key of keys)
      if (
        records.get(bytesToMapKey(key)) === 'pinned' &&
        keysToRead.set(bytesToMapKey(key), key).size === pinnedReadsPerBatch
      )
        break;
    const fetchedRecords = await pin.recordsOf([...keysToRead.values()]);
    for (const [i, name] of [...keysToRead.keys()].entries()) records.set(name, fetchedRecords[i]);
    return fetchedRecords.reduce((sum, record) => sum + (record?.encoded.length ?? 0), 0);
  }

  /** Caches nothing, because a listing would displace the values that clients read. */
  private fetch(
    bucketId: BucketId,
    keys: readonly Buffer[],
    skipLarge?: Parameters<ValueReader['fetch']>[3],
  ): Promise<readonly (StoredValue | undefined)[]> {
    const dataKeys = keys.map((key) => dataKey(bucketId, ringHash(key), key));
    return new Promise((resolve, reject) => {
      this.deps.reader.fetch(
        dataKeys,
        (error, fetchedRecords) => (error ? reject(error) : resolve(fetchedRecords)),
        0,
        skipLarge,
      );
    });
  }
}

/** A record that was not written since the pin is read from the current state, where it may be cached. */
const recordAsOfPin = (pin: PinnedBucket | undefined, record: StoredValue | undefined): FetchedRecord =>
  pin !== undefined && record !== undefined && record.revision > pin.head.revision ? 'pinned' : record;

/** Whether a pinned version has since expired or been purged. Unlike a write, that gives the record no newer revision. */
function hasDropped(record: FetchedRecord, revision: number, { isNewestOnly }: VersionReadQuery): boolean {
  if (record === undefined) return true;
  if (typeof record === 'string' || (isNewestOnly && record.revision >= revision)) return false;
  for (const version of versionsOf(record)) if (version.revision === revision) return false;
  return true;
}

function copyOfHead(shard: ShardState, bucketId: BucketId): FoundVersions['head'] {
  return { ...(shard.bucketHeads.headOf(bucketId) ?? emptyBucketHead) };
}

/** Undefined if the record no longer has the version, or the read does not want it. */
function versionIn(
  shard: ShardState,
  query: VersionReadQuery,
  { revision, key }: RevisionIndexEntry,
  record: StoredValue,
): OrderedKeyVersion | undefined {
  const isSuperseded = record.revision !== revision;
  if (isSuperseded && query.isNewestOnly && revision <= query.retainedUpTo) return undefined;
  for (const version of versionsOf(record)) {
    if (version.revision !== revision) continue;
    const { writtenAtMs, kind, mark = Mark.Plain, value } = version;
    const isCurrent = !isSuperseded && kind === KeyChange.Put;
    return {
      key: userKeyOf(key),
      revision,
      writtenAtMs,
      kind,
      mark,
      isSuperseded,
      valueBytes: value.length,
      value: query.withoutValues ? emptyBytes : value,
      expiresAtMs: isCurrent ? record.expiresAtMs : 0,
      isLeased: isCurrent && shard.leases.attachmentOf(query.bucketId, key)?.revision === revision,
      ...traitsOf(version),
    };
  }
  return undefined;
}
