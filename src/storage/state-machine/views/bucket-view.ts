/**
 * One bucket's keys in some shards of this node, as they were at one instant: a node's part of the snapshot of a scan.
 * A backup's checkpoint has one shard in ring order. A view spans shards, because the ordered index does, and a page
 * would otherwise walk that index once for each of them.
 *
 * Invariants:
 * 1. Nothing that is applied after the capture shows, and neither does a split, a move or a replaced state.
 * 2. A key that a transaction had locked shows that transaction's write if `applyDecidedTransactions` names its decision.
 */
import { type BucketId, bytesToMapKey, emptyBytes, keyAfter, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { DecidedAttempt, LeaseReference } from '../../../protocol/wire/index.js';
import type { EngineIterator, EngineRange } from '../../engine/index.js';
import { attachedRecordKey, decodeAttachedKey, decodeLeaseRecord } from '../leases/lease-records.js';
import { layoutOf, shardedLayout } from '../records/bucket-layouts.js';
import { decodeOrderedIndexEntry, type IndexEntry, type ValueHead } from '../records/index-entries.js';
import { noDamage } from '../records/isolated-reads.js';
import {
  type Arc,
  isOnArc,
  orderedIndexRange,
  ringPositionOfDataKey,
  SystemKind,
  systemKey,
  userKeyOfDataKey,
  userKeyOfIndexKey,
} from '../records/keys.js';
import { verifyScanMatchesLookup } from '../records/pair-verifier.js';
import { PinnedIterator } from '../records/pinned-iterator.js';
import { PinnedRecords } from '../records/pinned-records.js';
import { decodeValue, type StoredValue } from '../records/stored-values.js';
import { planOf } from '../records/transaction-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { LockedKey } from '../shards/transaction-table.js';
import { UnindexedKeys } from '../values/added-keys.js';
import type { PageReader, ScanCallback, ScanDeps } from '../values/page-builder.js';
import { type ScanQuery, scan } from '../values/scan.js';

type ViewedShard = {
  readonly shardId: ShardId;
  readonly arc: Arc;
  readonly revision: number;
  /** The newest revision of the bucket, if it is an ordered one. */
  readonly orderedRevision: number;
  readonly timeMs: number;
  readonly hasLeases: boolean;
  readonly hasUnmigratedLeases: boolean;
  /** The locked keys of the bucket. */
  readonly locks: readonly LockedKey[];
};

type ViewedAttachment = { readonly revision: number; readonly lease: LeaseReference };
type MaybeLeasedKey = { readonly key: Buffer; readonly revision: number; readonly shard: ViewedShard };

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
  private readonly forwardIterator: PinnedIterator;
  private readonly reverseIterator: PinnedIterator;
  private readonly records: PinnedRecords;
  /** The writes of decided transactions, by key. Null is a deletion. */
  private readonly settledWrites = new Map<string, StoredValue | null>();
  private readonly settledKeys = new UnindexedKeys();
  /** The revisions of the settled writes that keep their key's lease. */
  private readonly leasedRevisions = new Map<string, number>();
  /** The heads in the current slice of the index, and the leases of the values that were read last. */
  private readonly heads = new Map<string, ValueHead>();
  private readonly leases = new Map<string, ViewedAttachment>();
  /** Serializes pages, which share the iterators. */
  private readQueue = Promise.resolve();
  private closePromise: Promise<void> | undefined;

  /** The engine must have everything that the shards have applied. */
  constructor(
    private readonly deps: ScanDeps,
    private readonly bucketId: BucketId,
    shards: readonly ShardState[],
    private readonly onClosed: () => void,
  ) {
    this.shards = shards.map(({ shardId, arc, bucketHeads, revision, timeMs, leases, transactions }) => ({
      shardId,
      arc,
      timeMs,
      revision,
      orderedRevision: bucketHeads.headOf(bucketId)?.revision ?? 0,
      hasLeases: leases.size > 0,
      hasUnmigratedLeases: leases.unmigrated.keys.size > 0,
      locks: [...transactions.locks].filter((lockedKey) => lockedKey.bucketId === bucketId),
    }));
    const { gte, lt } = orderedIndexRange(bucketId, emptyBytes, undefined);
    this.forwardIterator = new PinnedIterator(deps.engine, { gte, lt });
    this.reverseIterator = new PinnedIterator(deps.engine, { gte, lt: keyAfter(lt), reverse: true });
    this.records = new PinnedRecords(deps.engine);
  }

  /** The attempts that have locked keys of the bucket, in base64. */
  get lockingAttempts(): readonly string[] {
    return [...new Set(this.shards.flatMap(({ locks }) => locks.map(({ lock }) => lock.attempt.toString('base64'))))];
  }

  /**
   * Applies the transactions that their primary shards had decided at the snapshot's moment. Such a write has no
   * revision yet. It shows the lowest one that it can get, so a condition on that revision never matches another write.
   */
  applyDecidedTransactions(decided: readonly DecidedAttempt[]): void {
    const branches = new Map(decided);
    for (const shard of this.shards) {
      for (const { key, lock } of shard.locks) {
        const branch = branches.get(lock.attempt.toString('base64'));
        const plan = branch === undefined ? null : planOf(lock, branch);
        if (plan === null) continue;
        const shardTime = {
          timeMs: shard.timeMs,
          revision: layoutOf(key).hasOwnRevisions ? shard.orderedRevision : shard.revision,
        };
        // A scan shows no versions, so a bare value serves for either layout.
        const settledValue = shardedLayout.settledValue({ ...plan, maxVersions: 1 }, undefined, shardTime, 1);
        this.settledWrites.set(bytesToMapKey(key), settledValue ?? null);
        this.settledKeys.add(this.bucketId, bytesToMapKey(key));
        if (settledValue && plan.keepsLease) this.leasedRevisions.set(bytesToMapKey(key), settledValue.revision);
      }
    }
  }

  private shardAt(ringPosition: number): ViewedShard | undefined {
    return this.shards.find(({ arc }) => isOnArc(ringPosition, arc));
  }

  /** Reads one page. Must not be called after `close`. */
  scan(query: ScanQuery, callback: ScanCallback): void {
    const reader: PageReader = {
      headReader: {
        peek: (_, key) => {
          // Only a read of the value finds its lease.
          if (this.leasedRevisions.has(bytesToMapKey(key))) return undefined;
          const settledWrite = this.settledWrites.get(bytesToMapKey(key));
          return settledWrite && headOf(settledWrite);
        },
        readIndexEntries: (...args) => this.verifyHeads(...args),
      },
      fetch: (dataKeys, callback) => this.fetch(dataKeys, callback),
      isCached: (_, key) => this.settledWrites.has(bytesToMapKey(key)),
    };
    const deps = { ...this.deps, reader, iterateIndex: (range: EngineRange) => this.iterateIndex(range) };
    const viewQuery: ScanQuery = {
      ...query,
      accept: (key) => this.shardAt(ringHash(key)) !== undefined && query.accept(key),
      attachmentOf: (key) => this.leases.get(bytesToMapKey(key)),
    };
    const read = (done: () => void): void =>
      scan(deps, [this.settledKeys], this.bucketId, viewQuery, (error, page) => {
        this.heads.clear();
        this.leases.clear();
        done();
        callback(error, page);
      });
    this.readQueue = this.readQueue.then(() => new Promise(read));
  }

  private iterateIndex({ gte, lt, reverse = false }: EngineRange): Pick<EngineIterator, 'next' | 'close'> {
    const iterator = reverse ? this.reverseIterator : this.forwardIterator;
    const remainingRange = { gte, lt };
    const next: EngineIterator['next'] = (count, callback) => {
      iterator.read(remainingRange.gte, remainingRange.lt, count).then(
        (pairs) => {
          const lastKey = pairs.at(-1)?.[0];
          if (lastKey !== undefined)
            Object.assign(remainingRange, reverse ? { lt: lastKey } : { gte: keyAfter(lastKey) });
          this.heads.clear();
          for (const [key, record] of pairs) {
            const entry = decodeOrderedIndexEntry(record);
            if (typeof entry === 'object') this.heads.set(bytesToMapKey(userKeyOfIndexKey(key)), entry);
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
  private verifyHeads(...[keys, callback]: Parameters<PageReader['headReader']['readIndexEntries']>): void {
    const verifyEntry = (entry: IndexEntry, i: number): IndexEntry => {
      const { key } = keys[i] as (typeof keys)[number];
      const mayBeLeased = this.shardAt(ringHash(key))?.hasLeases === true;
      return !mayBeLeased && isSameHead(this.heads.get(bytesToMapKey(key)), entry) ? entry : 'unknown';
    };
    this.deps.reader.headReader.readIndexEntries(keys, (entries) => callback(entries.map(verifyEntry)));
  }

  private fetch(...[dataKeys, callback]: Parameters<PageReader['fetch']>): void {
    this.readValues(dataKeys).then(
      (values) => callback(undefined, values, noDamage),
      (error: Error) => {
        // The replica may have been repaired since the capture, so only a read of its current state may report damage.
        this.deps.reader.fetch(dataKeys, () => callback(error, [], noDamage), 0);
      },
    );
  }

  private async readValues(dataKeys: readonly Buffer[]): Promise<readonly (StoredValue | undefined)[]> {
    const records = await this.records.getMany(dataKeys);
    const values: (StoredValue | undefined)[] = [];
    const leaseCandidates: MaybeLeasedKey[] = [];
    for (const [i, dataKey] of dataKeys.entries()) {
      const key = userKeyOfDataKey(dataKey);
      const record = records[i];
      const settledWrite = this.settledWrites.size === 0 ? undefined : this.settledWrites.get(bytesToMapKey(key));
      const value = settledWrite === undefined ? record && decodeValue(record) : (settledWrite ?? undefined);
      values.push(value);
      if (settledWrite !== undefined && !this.leasedRevisions.has(bytesToMapKey(key))) continue;
      const shard = this.shardAt(ringPositionOfDataKey(dataKey));
      // A damaged block may hide a key from an iterator.
      if (record === undefined) await verifyScanMatchesLookup(this.deps.engine, dataKey);
      else if (shard?.hasLeases === true) leaseCandidates.push({ key, revision: decodeValue(record).revision, shard });
    }
    this.leases.clear();
    await this.loadLeaseAttachments(leaseCandidates, false);
    for (const candidate of leaseCandidates)
      if (candidate.shard.hasUnmigratedLeases) await this.loadLeaseAttachments([candidate], true);
    for (const [name, revision] of this.leasedRevisions) {
      const attachment = this.leases.get(name);
      if (attachment !== undefined) this.leases.set(name, { ...attachment, revision });
    }
    return values;
  }

  private async loadLeaseAttachments(keys: readonly MaybeLeasedKey[], isUnmigrated: boolean): Promise<void> {
    const { bucketId } = this;
    const recordKeys = keys.map((candidate) =>
      attachedRecordKey(candidate.shard.shardId, { ...candidate, bucketId, isUnmigrated }),
    );
    for (const [i, record] of (await this.records.getMany(recordKeys)).entries()) {
      const { key, revision, shard } = keys[i] as MaybeLeasedKey;
      const attachedKey = record && decodeAttachedKey(recordKeys[i] as Buffer, record);
      // An unmigrated record is stored under the revision alone, which another key may have too.
      if (attachedKey?.bucketId !== bucketId || !attachedKey.key.equals(key)) continue;
      const leaseKey = systemKey(shard.shardId, SystemKind.Leases, attachedKey.leaseRevision);
      const [lease] = await this.records.getMany([leaseKey]);
      if (lease !== undefined)
        this.leases.set(bytesToMapKey(key), { revision, lease: decodeLeaseRecord(leaseKey, lease) });
    }
  }

  /** Resolves once the pages that were requested are read, and the view no longer uses the engine. */
  close(): Promise<void> {
    this.closePromise ??= this.readQueue.then(async () => {
      await Promise.all([this.forwardIterator.close(), this.reverseIterator.close(), this.records.close()]);
      this.onClosed();
    });
    return this.closePromise;
  }
}
