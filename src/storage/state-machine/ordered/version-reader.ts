/**
 * Reads the versions of an ordered bucket in the order of their revisions: recent ones from memory, others through the
 * revision index.
 *
 * Invariants:
 * 1. A page has every selected version in its range that was retained during the whole read.
 * 2. A version that is left out because it was superseded has a successor at or below the page's `head.revision`.
 * 3. One read examines a bounded number of index entries and bytes, whether or not they match.
 * 4. A read with a pin sees no write after the pin's head. It keeps the versions that were trimmed or dropped since,
 *    unless it goes by key (`entriesByKey`).
 */
import {
  append,
  type BucketId,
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
  lockPrefixOf,
  Mark,
  type OrderedKeyVersion,
  type VersionPage,
  type VersionQuery,
  type WildcardFilter,
} from '../../../protocol/wire/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { dataKey, userKeyOfDataKey } from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readPages } from '../records/ranges.js';
import { revisionIndexRange, revisionOfIndexKey } from '../records/revision-index.js';
import type { StoredValue } from '../records/stored-values.js';
import { versionAt, versionsOf } from '../records/versions.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ValueReader } from '../values/value-reader.js';
import { PinnedBucket, PinnedBuckets } from './pinned-buckets.js';
import type { RecentVersions } from './recent-versions.js';
import { RecordLookup } from './record-lookup.js';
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

/** An entry of the revision index. `key` is the stored form of `userKey`. */
type RevisionIndexEntry = { readonly revision: number; readonly key: Buffer; readonly userKey: Buffer };

/** The selected entries up to revision `upTo`. `pairs` is what an iterator has returned for them, unverified. */
type IndexPage = {
  readonly entries: readonly RevisionIndexEntry[];
  readonly upTo: number;
  readonly pairs?: readonly EnginePair[];
};

const entriesPerRead = 256;
const maxExaminedEntries = 4096;
const maxReadBytes = 8 * 1024 * 1024;
/** The keys with a prefix are read directly if there are at most this many, instead of searching the index for them. */
const maxDirectKeys = 256;
/** Lookups in a pin are slow, and cannot skip a large record. A read that makes them ends before its request times out. */
const maxPinnedReadMs = 200;

function keyPredicateOf({ prefix, isExact, filter }: VersionReadQuery): (key: Buffer) => boolean {
  const userPrefix = userKeyOf(prefix);
  if (!isExact && userPrefix.length === 0 && filter === undefined) return () => true;
  return (key) =>
    (isExact
      ? key.equals(userPrefix)
      : key.length >= userPrefix.length && userPrefix.compare(key, 0, userPrefix.length) === 0) &&
    filter?.matches(key) !== false;
}

function entryOf(bucketPrefix: Buffer, userKey: Buffer, revision: number): RevisionIndexEntry {
  const key = Buffer.allocUnsafe(orderedPrefixBytes + userKey.length);
  key.set(bucketPrefix);
  key.set(userKey, orderedPrefixBytes);
  return { revision, key, userKey };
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
    const { engine } = this.deps;
    const pin = this.getOrCreatePin(shard, query);
    const examinedPairs: EnginePair[] = [];
    const page = await this.readUnverified(shard, query, pin, examinedPairs);
    const pairs = unconfirmedPairs(examinedPairs, page);
    if (pairs.length === 0) return page;
    const keys = pairs.map(([key]) => key);
    // Only lookups verify the engine's blocks. For a pin, `PairVerifier` would also examine each entry that a write has removed since.
    await (pin === undefined ? new PairVerifier(engine).verify(pairs) : readAllOrThrow(engine, keys));
    return page;
  }

  /** Appends the pairs that it takes from the revision index to `examinedPairs`. */
  private async readUnverified(
    shard: ShardState,
    query: VersionReadQuery,
    pin: PinnedBucket | undefined,
    examinedPairs: EnginePair[],
  ): Promise<FoundVersions> {
    const { bucketId, maxBytes, maxCount } = query;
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
    const records = new RecordLookup(this.deps.reader, query, pin);
    const isOverBudget = (): boolean =>
      records.slowBytes > maxReadBytes || (records.slowBytes > 0 && clock.nowMs() > deadlineMs);
    let bytes = 0;
    for await (const { entries, upTo, pairs = [] } of recentPages ?? this.entriesOf(query, lastRevision, pin)) {
      append(examinedPairs, pairs);
      for (let i = 0; i < entries.length; i++) {
        const entry = entries[i] as RevisionIndexEntry;
        const { revision } = entry;
        let record = records.get(entry);
        if (typeof record === 'string' && isOverBudget()) return pageEndingAt(revision - 1);
        for (; typeof record === 'string'; record = records.get(entry)) await records.load(record, entries.slice(i));
        const version = record && versionIn(shard, query, entry, record);
        if (version === undefined) continue;
        bytes += bytesOfVersion(version);
        if (bytes > maxBytes && versions.length > 0) return pageEndingAt(revision - 1);
        // The lease table has only the present, and a lock's key that has changed since must still be recognized.
        const isLockValue = version.kind === KeyChange.Put && lockPrefixOf(version.key) !== undefined;
        const found = isLockValue && records.isOutdated(entry) ? { ...version, isLeased: true } : version;
        if (versions.push(found) >= maxCount) return pageEndingAt(revision);
      }
      if (examinedPairs.length >= maxExaminedEntries || this.pipelineWaits.isStopped) return pageEndingAt(upTo);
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
    const entries = tailPage.versions.map(({ revision, key }) => entryOf(bucketPrefix, key, revision));
    // The records of the second part are read only if the first does not fill the page.
    const entryGroups = [entries.slice(0, query.maxCount), entries.slice(query.maxCount)];
    return entryGroups.flatMap((group) =>
      group.length === 0 ? [] : { entries: group, upTo: group.at(-1)?.revision ?? lastRevision },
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
      yield { entries: directEntries, upTo: lastRevision };
      return;
    }
    const { engine } = this.deps;
    const isSelected = keyPredicateOf(query);
    const bucketPrefix = prefix.subarray(0, orderedPrefixBytes);
    const isEachEntryWanted =
      bucketPrefix.length === prefix.length && query.filter === undefined && !query.isNewestOnly;
    const pageSize = Math.min(entriesPerRead, isEachEntryWanted ? query.maxCount : entriesPerRead);
    const range = revisionIndexRange(ringHash(bucketPrefix), bucketId, after, lastRevision);
    for await (const pairs of pin?.pages(range, pageSize) ?? readPages(engine, range, pageSize)) {
      const entries = pairs
        .filter(([, key]) => isSelected(key))
        .map(([entry, key]) => entryOf(bucketPrefix, key, revisionOfIndexKey(entry)));
      yield { entries, upTo: revisionOfIndexKey(pairs.at(-1)?.[0] as Buffer), pairs };
    }
  }

  /** The entries of one key, or of a few small ones with a prefix. Undefined if the revision index is the cheaper way. */
  private async entriesByKey(
    query: VersionReadQuery,
    lastRevision: number,
    pin: PinnedBucket | undefined,
  ): Promise<readonly RevisionIndexEntry[] | undefined> {
    const { bucketId, prefix, isExact, after } = query;
    // A damaged block can hide a key from the scan for the prefix, so the index is preferred where one read covers it.
    if (!isExact && (prefix.length === orderedPrefixBytes || lastRevision - after <= maxExaminedEntries))
      return undefined;
    const candidateKeys = isExact ? [prefix] : await this.keysWithPrefix(bucketId, prefix);
    if (candidateKeys === undefined) return undefined;
    const keys = candidateKeys
      .map((key) => ({ key, userKey: userKeyOf(key) }))
      .filter(({ userKey }) => query.filter?.matches(userKey) !== false);
    const records = new RecordLookup(this.deps.reader, query, pin);
    const entries: RevisionIndexEntry[] = [];
    for (const [i, wanted] of keys.entries()) {
      let record = records.get(wanted);
      for (; typeof record === 'string'; record = records.get(wanted)) {
        if (!isExact && (record === 'large' || records.slowBytes > maxReadBytes)) return undefined;
        await records.load(record, keys.slice(i));
      }
      for (const { revision } of record === undefined ? [] : versionsOf(record))
        if (revision > after && revision <= lastRevision) entries.push({ revision, ...wanted });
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
}

/**
 * The pairs of the revision index that need a lookup to be trusted. A version that its record holds proves its own entry,
 * and between consecutive revisions no entry can be hidden.
 */
function unconfirmedPairs(pairs: readonly EnginePair[], { versions, upTo }: FoundVersions): readonly EnginePair[] {
  const revisions = pairs.map(([key]) => revisionOfIndexKey(key));
  let next = 0;
  return pairs.filter((_, i) => {
    const revision = revisions[i] as number;
    const isFound = versions[next]?.revision === revision;
    if (isFound) next++;
    const isInRun = revisions[i - 1] === revision - 1 && revisions[i + 1] === revision + 1;
    return !isInRun || (revision <= upTo && !isFound);
  });
}

function copyOfHead(shard: ShardState, bucketId: BucketId): FoundVersions['head'] {
  return { ...(shard.bucketHeads.headOf(bucketId) ?? emptyBucketHead) };
}

/** Undefined if the record no longer has the version, or the read does not want it. The result does not refer to `record`. */
function versionIn(
  shard: ShardState,
  query: VersionReadQuery,
  { revision, key, userKey }: RevisionIndexEntry,
  record: StoredValue,
): OrderedKeyVersion | undefined {
  const isSuperseded = record.revision !== revision;
  if (isSuperseded && query.isNewestOnly && revision <= query.retainedUpTo) return undefined;
  const version = versionAt(record, revision);
  if (version === undefined) return undefined;
  const { header, value } = version;
  const isCurrent = !isSuperseded && header.kind === KeyChange.Put;
  const found: { -readonly [Field in keyof OrderedKeyVersion]: OrderedKeyVersion[Field] } = {
    key: userKey,
    revision,
    writtenAtMs: header.writtenAtMs,
    kind: header.kind,
    mark: header.mark ?? Mark.Plain,
    isSuperseded,
    valueBytes: value.length,
    value: query.withoutValues ? emptyBytes : Buffer.from(value),
    expiresAtMs: isCurrent ? record.expiresAtMs : 0,
    isLeased: isCurrent && shard.leases.attachmentOf(query.bucketId, key)?.revision === revision,
  };
  // Hot path: a spread of the traits would cost more than all the rest.
  if (header.ownTtlMs) found.ownTtlMs = header.ownTtlMs;
  else if (header.isCreate) found.isCreate = true;
  if (header.afterGap) found.afterGap = true;
  return found;
}
