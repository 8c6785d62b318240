/**
 * One bucket's keys in some shards of this node, as they were at one instant: a node's part of the snapshot of a scan.
 * A backup's checkpoint has one shard in ring order. A view spans shards, because the ordered index does, and a page
 * would otherwise walk that index once for each of them.
 *
 * Invariants:
 * 1. Nothing that is applied after the capture shows, and neither does a split, a move or a replaced state.
 * 2. A key that a transaction had locked shows that transaction's write if `settle` names its decision.
 */
import { type BucketId, emptyBytes, isOrderedKey, keyAfter, mapKey, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { DecidedAttempt, LeaseReference } from '../../../protocol/wire/index.js';
import type { EngineIterator, EngineRange } from '../../engine/index.js';
import { planOf, settledValue } from '../backups/settled-keys.js';
import { attachedRecordKey, decodeAttachedKey, decodeLeaseRecord } from '../leases/lease-records.js';
import { decodeIndexEntry, type IndexEntry, type ValueHead } from '../records/index-entries.js';
import { noDamage } from '../records/isolated-reads.js';
import {
  type Arc,
  indexRange,
  isOnArc,
  ringOfDataKey,
  SystemKind,
  systemKey,
  userKeyOfDataKey,
  userKeyOfIndexKey,
} from '../records/keys.js';
import { checkKey } from '../records/pair-check.js';
import { PinnedIterator } from '../records/pinned-iterator.js';
import { PinnedRecords } from '../records/pinned-records.js';
import { decodeValue, type StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import type { LockedKey } from '../shards/transaction-table.js';
import { AddedKeys } from '../values/added-keys.js';
import type { PageReader, ScanCallback, ScanParts } from '../values/page.js';
import { type ScanQuery, scan } from '../values/scan.js';

type ViewedShard = {
  readonly shardId: ShardId;
  readonly arc: Arc;
  readonly revision: number;
  /** The newest revision of the bucket, if it is an ordered one. */
  readonly orderedRevision: number;
  readonly timeMs: number;
  readonly hasLeases: boolean;
  readonly hasLegacyLeases: boolean;
  /** The locked keys of the bucket. */
  readonly locks: readonly LockedKey[];
};

type Leased = { readonly revision: number; readonly lease: LeaseReference };
type Found = { readonly key: Buffer; readonly revision: number; readonly shard: ViewedShard };

const headOf = ({ revision, expiresAtMs, encoded }: StoredValue): ValueHead => ({
  revision,
  expiresAtMs,
  bytes: encoded.length,
});

const isSameHead = (head: ValueHead | undefined, entry: IndexEntry): boolean =>
  typeof entry === 'object' &&
  head?.revision === entry.revision &&
  head.expiresAtMs === entry.expiresAtMs &&
  head.bytes === entry.bytes;

export class BucketView {
  private readonly shards: readonly ViewedShard[];
  private readonly forward: PinnedIterator;
  private readonly backward: PinnedIterator;
  private readonly records: PinnedRecords;
  /** The writes of decided transactions, by key. Null is a deletion. */
  private readonly settled = new Map<string, StoredValue | null>();
  private readonly settledKeys = new AddedKeys();
  /** The heads in the current slice of the index, and the leases of the values that were read last. */
  private readonly heads = new Map<string, ValueHead>();
  private readonly leases = new Map<string, Leased>();
  /** Serializes pages, which share the iterators. */
  private reading = Promise.resolve();
  private closing: Promise<void> | undefined;

  /** The engine must have everything that the shards have applied. */
  constructor(
    private readonly parts: ScanParts,
    private readonly bucketId: BucketId,
    shards: readonly ShardState[],
    private readonly onClosed: () => void,
  ) {
    this.shards = shards.map(({ shardId, arc, heads, revision, timeMs, leases, transactions }) => ({
      shardId,
      arc,
      timeMs,
      revision,
      orderedRevision: heads.of(bucketId)?.revision ?? 0,
      hasLeases: leases.size > 0,
      hasLegacyLeases: leases.legacy.keys.size > 0,
      locks: [...transactions.locks].filter((locked) => locked.bucketId === bucketId),
    }));
    const { gte, lt } = indexRange(bucketId, emptyBytes, undefined);
    this.forward = new PinnedIterator(parts.engine, { gte, lt });
    this.backward = new PinnedIterator(parts.engine, { gte, lt: keyAfter(lt), reverse: true });
    this.records = new PinnedRecords(parts.engine);
  }

  /** The attempts that have locked keys of the bucket, in base64. */
  get locking(): readonly string[] {
    return [...new Set(this.shards.flatMap(({ locks }) => locks.map(({ lock }) => lock.attempt.toString('base64'))))];
  }

  /**
   * Applies the transactions that their primary shards had decided at the snapshot's moment. Such a write has no
   * revision yet. It shows the lowest one that it can get, so a condition on that revision never matches another write.
   */
  settle(decided: readonly DecidedAttempt[]): void {
    const branches = new Map(decided);
    for (const shard of this.shards) {
      for (const { key, lock } of shard.locks) {
        const branch = branches.get(lock.attempt.toString('base64'));
        const plan = branch === undefined ? null : planOf(lock, branch);
        if (plan === null) continue;
        const facts = { timeMs: shard.timeMs, revision: isOrderedKey(key) ? shard.orderedRevision : shard.revision };
        this.settled.set(mapKey(key), settledValue({ ...plan, maxVersions: 1 }, undefined, facts) ?? null);
        this.settledKeys.add(this.bucketId, mapKey(key));
      }
    }
  }

  private shardAt(ring: number): ViewedShard | undefined {
    return this.shards.find(({ arc }) => isOnArc(ring, arc));
  }

  /** Reads one page. Must not be called after `close`. */
  scan(query: ScanQuery, callback: ScanCallback): void {
    const reader: PageReader = {
      heads: {
        peek: (_, key) => {
          const settled = this.settled.get(mapKey(key));
          return settled && headOf(settled);
        },
        entries: (...asked) => this.verifyHeads(...asked),
      },
      fetch: (dataKeys, found) => this.fetch(dataKeys, found),
      knows: (_, key) => this.settled.has(mapKey(key)),
    };
    const parts = { ...this.parts, reader, iterateIndex: (range: EngineRange) => this.iterateIndex(range) };
    const own: ScanQuery = {
      ...query,
      accept: (key) => this.shardAt(ringHash(key)) !== undefined && query.accept(key),
      holding: (key) => this.leases.get(mapKey(key)),
    };
    const read = (done: () => void): void =>
      scan(parts, [this.settledKeys], this.bucketId, own, (error, page) => {
        this.heads.clear();
        this.leases.clear();
        done();
        callback(error, page);
      });
    this.reading = this.reading.then(() => new Promise(read));
  }

  private iterateIndex({ gte, lt, reverse = false }: EngineRange): Pick<EngineIterator, 'next' | 'close'> {
    const iterator = reverse ? this.backward : this.forward;
    const rest = { gte, lt };
    const next: EngineIterator['next'] = (count, callback) => {
      iterator.read(rest.gte, rest.lt, count).then(
        (pairs) => {
          const last = pairs.at(-1)?.[0];
          if (last !== undefined) Object.assign(rest, reverse ? { lt: last } : { gte: keyAfter(last) });
          this.heads.clear();
          for (const [key, record] of pairs) {
            const entry = decodeIndexEntry(record);
            if (typeof entry === 'object') this.heads.set(mapKey(userKeyOfIndexKey(key)), entry);
          }
          callback(undefined, pairs);
        },
        (error: Error) => callback(error, []),
      );
    };
    return { next, close: () => {} };
  }

  /**
   * An iterator does not verify what it returns, so a head counts only if a lookup still finds it. Otherwise the value
   * is read, as it is wherever the key may have a lease.
   */
  private verifyHeads(...[keys, callback]: Parameters<PageReader['heads']['entries']>): void {
    const verified = (entry: IndexEntry, at: number): IndexEntry => {
      const { key } = keys[at] as (typeof keys)[number];
      const mayBeLeased = this.shardAt(ringHash(key))?.hasLeases === true;
      return !mayBeLeased && isSameHead(this.heads.get(mapKey(key)), entry) ? entry : 'unknown';
    };
    this.parts.reader.heads.entries(keys, (entries) => callback(entries.map(verified)));
  }

  private fetch(...[dataKeys, callback]: Parameters<PageReader['fetch']>): void {
    this.valuesOf(dataKeys).then(
      (values) => callback(undefined, values, noDamage),
      (error: Error) => {
        // The replica may have been repaired since the capture, so only a read of its current state may report damage.
        this.parts.reader.fetch(dataKeys, () => callback(error, [], noDamage), 0);
      },
    );
  }

  private async valuesOf(dataKeys: readonly Buffer[]): Promise<readonly (StoredValue | undefined)[]> {
    const records = await this.records.getMany(dataKeys);
    const values: (StoredValue | undefined)[] = [];
    const mayBeLeased: Found[] = [];
    for (const [at, dataKey] of dataKeys.entries()) {
      const key = userKeyOfDataKey(dataKey);
      const record = records[at];
      const settled = this.settled.size === 0 ? undefined : this.settled.get(mapKey(key));
      const value = settled === undefined ? record && decodeValue(record) : (settled ?? undefined);
      values.push(value);
      // The write of a transaction detaches its key from a lease.
      if (settled !== undefined) continue;
      const shard = this.shardAt(ringOfDataKey(dataKey));
      // A damaged block may hide a key from an iterator.
      if (value === undefined) await checkKey(this.parts.engine, dataKey);
      else if (shard?.hasLeases === true) mayBeLeased.push({ key, revision: value.revision, shard });
    }
    this.leases.clear();
    await this.findLeases(mayBeLeased, false);
    for (const found of mayBeLeased) if (found.shard.hasLegacyLeases) await this.findLeases([found], true);
    return values;
  }

  private async findLeases(keys: readonly Found[], isLegacy: boolean): Promise<void> {
    const { bucketId } = this;
    const recordKeys = keys.map((found) => attachedRecordKey(found.shard.shardId, { ...found, bucketId, isLegacy }));
    for (const [at, record] of (await this.records.getMany(recordKeys)).entries()) {
      const { key, revision, shard } = keys[at] as Found;
      const attached = record && decodeAttachedKey(recordKeys[at] as Buffer, record);
      // A legacy record is stored under the revision alone, which another key may have too.
      if (attached?.bucketId !== bucketId || !attached.key.equals(key)) continue;
      const leaseKey = systemKey(shard.shardId, SystemKind.Leases, attached.leaseRevision);
      const [lease] = await this.records.getMany([leaseKey]);
      if (lease !== undefined) this.leases.set(mapKey(key), { revision, lease: decodeLeaseRecord(leaseKey, lease) });
    }
  }

  /** Resolves once the pages that were requested are read, and the view no longer uses the engine. */
  close(): Promise<void> {
    this.closing ??= this.reading.then(async () => {
      await Promise.all([this.forward.close(), this.backward.close(), this.records.close()]);
      this.onClosed();
    });
    return this.closing;
  }
}
