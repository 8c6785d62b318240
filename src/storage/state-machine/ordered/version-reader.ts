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
  type Clock,
  emptyBytes,
  mapKey,
  orderedPrefixBytes,
  prefixEnd,
  type ShardId,
  userKeyOf,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  emptyHead,
  KeyChange,
  type KeyVersion,
  Mark,
  traitsOf,
  type VersionPage,
  type VersionQuery,
  type WildcardFilter,
} from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { dataKey, userKeyOfDataKey } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { pages } from '../records/ranges.js';
import { orderRange, revisionOfOrderKey } from '../records/revision-index.js';
import type { StoredValue } from '../records/stored-values.js';
import { versionsOf } from '../records/versions.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import { PinnedBucket, PinnedBuckets } from './pinned-buckets.js';
import type { RecentVersions } from './recent-versions.js';
import { bytesOfVersion } from './version-tail.js';

/** `prefix` is a stored key, so it has at least the bucket's own prefix. */
export type VersionRead = Pick<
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

export type VersionReaderParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly reader: Reader;
  readonly recent: RecentVersions;
  readonly shardOf: (shardId: ShardId) => ShardState;
};

/** An entry of the revision index. `key` is a stored key. */
type Indexed = { readonly revision: number; readonly key: Buffer };

/** The selected entries up to revision `upTo`. `count` is the number of entries examined for them. */
type IndexPage = { readonly entries: readonly Indexed[]; readonly upTo: number; readonly count: number };

/** A key's record, or why it is yet to be read: it is large, or it was written after the read's pin. */
type Fetched = StoredValue | 'large' | 'pinned' | undefined;

const entriesPerRead = 256;
const maxEntries = 4096;
const maxReadBytes = 8 * 1024 * 1024;
/** Records up to this size are read together, and larger ones one at a time. */
const smallBytes = 16 * 1024;
/** The keys with a prefix are read directly if there are at most this many, instead of searching the index for them. */
const maxDirectKeys = 256;
/** Lookups in a pin are slow, and cannot skip a large record. A read that makes them ends before its request times out. */
const maxPinnedMs = 200;
const pinnedAtOnce = 4;

function selectorOf({ prefix, isExact, filter }: VersionRead): (key: Buffer) => boolean {
  const wanted = userKeyOf(prefix);
  return (key) =>
    (isExact ? key.equals(wanted) : key.length >= wanted.length && wanted.compare(key, 0, wanted.length) === 0) &&
    filter?.matches(key) !== false;
}

const withoutValue = (version: KeyVersion): KeyVersion => ({ ...version, value: emptyBytes });

export class VersionReader {
  private readonly waits: PipelineWaits;
  private readonly pins: PinnedBuckets;
  private readonly running = new Set<Promise<unknown>>();

  constructor(private readonly parts: VersionReaderParts) {
    this.waits = new PipelineWaits(parts.pipeline);
    this.pins = new PinnedBuckets(parts.engine, parts.clock);
  }

  /** Returns undefined if the engine must be read. From this call on, the bucket's new versions are kept in memory. */
  readNow(shardId: ShardId, read: VersionRead): FoundVersions | undefined {
    const shard = this.parts.shardOf(shardId);
    const { bucketId, after, retainedUpTo, maxCount } = read;
    const tail = this.parts.recent.tailOf(shard, bucketId, this.parts.clock.nowMs());
    const head = headIn(shard, bucketId);
    if (maxCount === 0 && read.pin) this.pins.release(read.pin);
    if (maxCount === 0 || after >= head.revision)
      return { versions: [], upTo: Math.min(after, head.revision), head, isComplete: true };
    const found = after < retainedUpTo ? undefined : tail.since(after, selectorOf(read), read);
    if (found === undefined) return undefined;
    const versions = read.withoutValues ? found.versions.map(withoutValue) : found.versions;
    return { versions, upTo: found.cutAt ?? head.revision, head, isComplete: true };
  }

  /** Rejects with CORRUPT if the state is unreadable. The result is void if the shard's state was replaced meanwhile. */
  read(shardId: ShardId, read: VersionRead): Promise<FoundVersions> {
    const reading = this.readStored(this.parts.shardOf(shardId), read).finally(() => this.running.delete(reading));
    this.running.add(reading);
    return reading;
  }

  hasPin(name: string | undefined): boolean {
    return this.pins.get(name ?? '') !== undefined;
  }

  /** A live view. */
  headOf(shardId: ShardId, bucketId: BucketId): FoundVersions['head'] {
    return this.parts.shardOf(shardId).heads.of(bucketId) ?? emptyHead;
  }

  /** Called periodically, to free the memory of buckets that are no longer read. */
  sweep(nowMs: number): void {
    this.parts.recent.sweep(nowMs);
    this.pins.sweep(nowMs);
  }

  /** Resolves once no read uses the engine any more. */
  async stop(): Promise<void> {
    this.waits.stop();
    await Promise.allSettled(this.running);
    await this.pins.stop();
  }

  /** Pins the bucket if this is the first read of a listing. */
  private pinOf(
    shard: ShardState,
    { pin: name, bucketId, prefix, retainedUpTo }: VersionRead,
  ): PinnedBucket | undefined {
    const { engine, pipeline } = this.parts;
    const { waits } = this;
    if (!name) return undefined;
    const head = headIn(shard, bucketId);
    let pin = this.pins.get(name);
    if (pin !== undefined || retainedUpTo <= head.revision || waits.isStopped) return pin;
    const index = orderRange(ringHash(prefix.subarray(0, orderedPrefixBytes)), bucketId);
    pin = new PinnedBucket(engine, bucketId, head, index, (action) =>
      waits.until((end) =>
        pipeline.whenWrittenAlone(shard, () => {
          if (!waits.isStopped) action();
          end();
        }),
      ),
    );
    this.pins.add(name, pin);
    return pin;
  }

  private async readStored(shard: ShardState, read: VersionRead): Promise<FoundVersions> {
    const { bucketId, maxBytes, maxCount } = read;
    const pin = this.pinOf(shard, read);
    const last = (pin?.head ?? headIn(shard, bucketId)).revision;
    const versions: KeyVersion[] = [];
    const endAt = (upTo: number): FoundVersions => ({
      versions,
      upTo,
      head: pin?.head ?? headIn(shard, bucketId),
      isComplete: false,
      ...(pin && { firstHead: last }),
    });
    const recent = pin === undefined ? this.recentEntries(shard, read, last) : undefined;
    if (pin !== undefined) await pin.ready;
    else if (!read.isExact && recent === undefined) await this.waits.written(shard);
    if (this.waits.isStopped) return endAt(read.after);
    const { clock } = this.parts;
    const endsMs = pin === undefined ? Number.POSITIVE_INFINITY : clock.nowMs() + maxPinnedMs;
    const isSpent = (): boolean => readBytes > maxReadBytes || (readBytes > 0 && clock.nowMs() > endsMs);
    let [bytes, readBytes, examined] = [0, 0, 0];
    for await (const { entries, upTo, count } of recent ?? this.entriesOf(read, last, pin)) {
      const keys = entries.map(({ key }) => key);
      const records = await this.recordsOf(bucketId, keys, pin);
      for (const [at, { revision, key }] of entries.entries()) {
        let record = records.get(mapKey(key));
        if (typeof record === 'string' && isSpent()) return endAt(revision - 1);
        while (typeof record === 'string') {
          readBytes += await this.readLate(bucketId, records, keys.slice(at), pin);
          record = records.get(mapKey(key));
        }
        const version = record && versionIn(shard, read, { revision, key }, record);
        if (version === undefined) continue;
        bytes += bytesOfVersion(version);
        if (bytes > maxBytes && versions.length > 0) return endAt(revision - 1);
        if (versions.push(version) >= maxCount) return endAt(revision);
      }
      examined += count;
      if (examined >= maxEntries || this.waits.isStopped) return endAt(upTo);
    }
    return endAt(last);
  }

  /**
   * Like `entriesOf`, if a few entries from the tail are all. It spares a write of the engine and several reads. The tail
   * also has versions that are no longer retained, which the records then reveal.
   */
  private recentEntries(shard: ShardState, read: VersionRead, last: number): readonly IndexPage[] | undefined {
    const tail = this.parts.recent.tailOf(shard, read.bucketId, this.parts.clock.nowMs());
    const limits = { maxCount: entriesPerRead, maxBytes: Number.POSITIVE_INFINITY };
    const found = read.isExact ? undefined : tail.since(read.after, selectorOf(read), limits);
    if (found === undefined || found.cutAt !== undefined) return undefined;
    const own = read.prefix.subarray(0, orderedPrefixBytes);
    const entries = found.versions.map(({ revision, key }) => ({ revision, key: Buffer.concat([own, key]) }));
    // The records of the second part are read only if the first does not fill the page.
    const parts = [entries.slice(0, read.maxCount), entries.slice(read.maxCount)];
    return parts.flatMap((some) =>
      some.length === 0 ? [] : { entries: some, upTo: some.at(-1)?.revision ?? last, count: 0 },
    );
  }

  /** Yields the selected entries up to revision `last`. */
  private async *entriesOf(read: VersionRead, last: number, pin: PinnedBucket | undefined): AsyncGenerator<IndexPage> {
    const { bucketId, prefix, after } = read;
    const direct = await this.entriesByKey(read, last, pin);
    if (direct !== undefined) {
      yield { entries: direct, upTo: last, count: 0 };
      return;
    }
    const { engine } = this.parts;
    const [isSelected, check] = [selectorOf(read), new PairCheck(engine)];
    const own = prefix.subarray(0, orderedPrefixBytes);
    const perRead = Math.min(
      entriesPerRead,
      own.length === prefix.length && read.filter === undefined ? read.maxCount : entriesPerRead,
    );
    const range = orderRange(ringHash(own), bucketId, after, last);
    for await (const pairs of pin?.pages(range, perRead) ?? pages(engine, range, perRead)) {
      if (pin === undefined) await check.check(pairs);
      const entries = pairs
        .filter(([, key]) => isSelected(key))
        .map(([entry, key]) => ({ revision: revisionOfOrderKey(entry), key: Buffer.concat([own, key]) }));
      yield { entries, upTo: revisionOfOrderKey(pairs.at(-1)?.[0] as Buffer), count: pairs.length };
    }
  }

  /** The entries of one key, or of a few small ones with a prefix. Undefined if the revision index is the cheaper way. */
  private async entriesByKey(
    read: VersionRead,
    last: number,
    pin: PinnedBucket | undefined,
  ): Promise<readonly Indexed[] | undefined> {
    const { bucketId, prefix, isExact, after } = read;
    if (!isExact && (prefix.length === orderedPrefixBytes || last - after <= maxEntries)) return undefined;
    const all = isExact ? [prefix] : await this.keysWith(bucketId, prefix);
    const keys = all?.filter((key) => read.filter?.matches(userKeyOf(key)) !== false);
    if (keys === undefined) return undefined;
    const records = await this.recordsOf(bucketId, keys, pin);
    const entries: Indexed[] = [];
    let readBytes = 0;
    for (const [at, key] of keys.entries()) {
      let record = records.get(mapKey(key));
      while (typeof record === 'string') {
        if (!isExact && (record === 'large' || readBytes > maxReadBytes)) return undefined;
        readBytes += await this.readLate(bucketId, records, keys.slice(at), pin);
        record = records.get(mapKey(key));
      }
      for (const { revision } of record === undefined ? [] : versionsOf(record))
        if (revision > after && revision <= last) entries.push({ revision, key });
    }
    return entries.sort((one, other) => one.revision - other.revision);
  }

  /** Undefined if there are more than `maxDirectKeys`. */
  private async keysWith(bucketId: BucketId, prefix: Buffer): Promise<readonly Buffer[] | undefined> {
    const ring = ringHash(prefix);
    const lt = dataKey(bucketId, ring, prefixEnd(prefix) as Buffer);
    const keys: Buffer[] = [];
    for await (const pairs of pages(this.parts.engine, { gte: dataKey(bucketId, ring, prefix), lt, keysOnly: true })) {
      for (const [key] of pairs) keys.push(Buffer.from(userKeyOfDataKey(key)));
      if (keys.length > maxDirectKeys) return undefined;
    }
    return keys;
  }

  private async recordsOf(
    bucketId: BucketId,
    keys: readonly Buffer[],
    pin: PinnedBucket | undefined,
  ): Promise<Map<string, Fetched>> {
    const distinct = [...new Map(keys.map((key) => [mapKey(key), key]))];
    const { reader } = this.parts;
    // A fetch waits for a thread of the engine even if it has nothing to read.
    if (distinct.every(([, key]) => (reader.storedBytesNow({ bucketId, key }) ?? Infinity) <= smallBytes)) {
      const known = distinct.map(([, key]) => reader.peek(bucketId, key));
      if (!known.includes(undefined))
        return new Map(distinct.map(([name], at) => [name, asOf(pin, known[at] ?? undefined)]));
    }
    const large = new Set<number>();
    const skipping = { maxBytes: smallBytes, onSkipped: (at: number): void => void large.add(at) };
    const found = await this.fetch(
      bucketId,
      distinct.map(([, key]) => key),
      skipping,
    );
    return new Map(distinct.map(([name], at) => [name, large.has(at) ? 'large' : asOf(pin, found[at])]));
  }

  /** Reads the record of the first key, which `recordsOf` has left out, and a few more from the pin. Returns their size. */
  private async readLate(
    bucketId: BucketId,
    records: Map<string, Fetched>,
    keys: readonly Buffer[],
    pin: PinnedBucket | undefined,
  ): Promise<number> {
    const first = keys[0] as Buffer;
    if (pin === undefined || records.get(mapKey(first)) === 'large') {
      const [record] = await this.fetch(bucketId, [first]);
      records.set(mapKey(first), asOf(pin, record));
      return record?.encoded.length ?? 0;
    }
    const wanted = new Map<string, Buffer>();
    for (const key of keys)
      if (records.get(mapKey(key)) === 'pinned' && wanted.set(mapKey(key), key).size === pinnedAtOnce) break;
    const found = await pin.recordsOf([...wanted.values()]);
    for (const [at, name] of [...wanted.keys()].entries()) records.set(name, found[at]);
    return found.reduce((sum, record) => sum + (record?.encoded.length ?? 0), 0);
  }

  /** Caches nothing, because a listing would displace the values that clients read. */
  private fetch(
    bucketId: BucketId,
    keys: readonly Buffer[],
    skipping?: Parameters<Reader['fetch']>[3],
  ): Promise<readonly (StoredValue | undefined)[]> {
    const dataKeys = keys.map((key) => dataKey(bucketId, ringHash(key), key));
    return new Promise((resolve, reject) => {
      this.parts.reader.fetch(dataKeys, (error, found) => (error ? reject(error) : resolve(found)), 0, skipping);
    });
  }
}

/** A record that was not written since the pin is read from the current state, where it may be cached. */
const asOf = (pin: PinnedBucket | undefined, record: StoredValue | undefined): Fetched =>
  pin !== undefined && record !== undefined && record.revision > pin.head.revision ? 'pinned' : record;

function headIn(shard: ShardState, bucketId: BucketId): FoundVersions['head'] {
  return { ...(shard.heads.of(bucketId) ?? emptyHead) };
}

/** Undefined if the record no longer has the version, or the read does not want it. */
function versionIn(
  shard: ShardState,
  read: VersionRead,
  { revision, key }: Indexed,
  record: StoredValue,
): KeyVersion | undefined {
  const isSuperseded = record.revision !== revision;
  if (isSuperseded && read.isNewestOnly && revision <= read.retainedUpTo) return undefined;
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
      value: read.withoutValues ? emptyBytes : value,
      expiresAtMs: isCurrent ? record.expiresAtMs : 0,
      isLeased: isCurrent && shard.leases.holding(read.bucketId, key)?.revision === revision,
      ...traitsOf(version),
    };
  }
  return undefined;
}
