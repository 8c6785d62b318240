/**
 * A checkpoint for a backup: one shard's state after one log entry, pinned by an engine iterator for as long as the
 * backup needs it. It is read in chunks. Each request names the position to continue from, so requests can be retried.
 *
 * Invariants:
 * 1. All reads see that one state. A key that a transaction had locked is reported according to `decided`, which the
 *    backup collects from the checkpoints of all shards.
 * 2. Incremental backups are exact. Take the `keys` and `settled` parts of an earlier checkpoint, remove the keys in
 *    `gone`, and add these two parts as reported `since` then: the result equals the full `keys` and `settled` of this
 *    checkpoint. That holds because
 *    - every write gives its key a higher revision than all earlier ones, including the commit of a transaction that an
 *      earlier checkpoint reported as settled;
 *    - a removed key leaves a removal record (`removals.ts`), and so does history that is dropped later;
 *    - only a key's last write can attach it to a lease: `gone` then names the key, and leased keys are always reported
 *      in full;
 *    - a restored key has an old revision, but a bucket gets its name only once it is restored, and until then all its
 *      keys are included;
 *    - the revisions of an ordered bucket cannot be compared with the shard's, so all its keys are included unless the
 *      change ring knows which have changed.
 */
import {
  BackgroundPacer,
  type BucketId,
  bytesToMapKey,
  type Clock,
  emptyBytes,
  keyAfter,
  type Pacer,
  type PacerGroup,
  RingraftError,
  type TokenBucket,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type CheckpointFacts,
  type CheckpointPart,
  type DecidedAttempt,
  decodeDecision,
  decodeKeyLock,
  type KeyName,
  type KeyPlan,
  keyIdOf,
} from '../../../protocol/wire/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import type { ChangeHead, ChangeRing } from '../changes/change-ring.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { decodeRemoval, hasAllRemovalsSince, isDroppedHistoryKey, removalKey } from '../changes/removals.js';
import { decodeAttachedKey, decodeLeaseRecord } from '../leases/lease-records.js';
import { layoutOf } from '../records/bucket-layouts.js';
import {
  type Arc,
  bucketOfDataKey,
  dataKey,
  dataRange,
  isSystemKey,
  SystemKind,
  systemKey,
  systemRange,
  userKeyOfDataKey,
} from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { fullKeyRange, PinnedIterator } from '../records/pinned-iterator.js';
import { bulkReadAheadBytes } from '../records/ranges.js';
import { decodeValue, encodedHistoryIn, revisionOfValueAt, type StoredValue } from '../records/stored-values.js';
import { decodeTransactionKey, transactionRange } from '../records/transaction-records.js';
import { hasExpired } from '../records/versions.js';
import { LineBuffer, maxFastPathLineBytes } from './line-buffer.js';
import { type BackupLineLease, decisionLine, goneLine, keyLine, leaseLine, lockLine } from './record-lines.js';
import { settledKeyOf } from './settled-keys.js';

const pairsPerRead = 256;
const changesPerRead = 1000;
const maxRecentBaseAgeMs = 120_000;
/**
 * The time limit for one chunk, so that the requester gets a response soon even if reading is slow or little has
 * changed.
 */
const maxChunkMs = 2000;

export type CheckpointChunk = {
  readonly lines: Buffer;
  readonly records: number;
  /** The position to continue from. Undefined after the last chunk. */
  readonly next: string | undefined;
};

export type CheckpointQuery = {
  readonly part: CheckpointPart;
  readonly after: string | undefined;
  readonly decided: readonly DecidedAttempt[];
  /** Restricts the result to changes after this revision, except in the buckets that `whole` lists. */
  readonly since?: number | undefined;
  readonly whole?: readonly number[];
  /**
   * The buckets to report; absent means all. A shard may hold others: an internal bucket, or a removed one that it has
   * not dropped yet.
   */
  readonly buckets?: readonly number[] | undefined;
};

export type CheckpointDeps = {
  readonly engine: Engine;
  readonly metadata: CheckpointFacts;
  readonly arc: Arc;
  readonly bucketIds: readonly BucketId[];
  /** Limits the rate at which data is read. */
  readonly rateLimiter: TokenBucket;
  readonly clock: Clock;
  /** Paces the reads of all checkpoints together. */
  readonly pacers: PacerGroup;
  readonly changeRing: ChangeRing;
  /** The newest change of the shard that the checkpoint includes. */
  readonly head: ChangeHead;
};

/** `isOneKey` means that the range can contain only a single key. */
type ScanRange = EngineRange & { readonly isOneKey?: boolean };

type BucketFilter = (bucketId: BucketId) => boolean;
/** Returns the line of a pair, if it has one that was not added to `lines` directly. */
type LineFormatter = (pair: EnginePair, lines: LineBuffer) => Promise<string | undefined> | string | undefined;
/** `ordinal` is the key's number within its bucket, from 1. It has `leasedPlan` if the write keeps its lease. */
type SettledKey = { readonly ordinal: number; readonly leasedPlan: KeyPlan | undefined };
/** The keys that decided transactions have yet to write, by name. */
type SettledKeys = ReadonlyMap<string, SettledKey>;
type CheckpointLeases = {
  /** The names of the leases that have not ended, by the revision of their grant. */
  readonly names: ReadonlyMap<number, Buffer>;
  /** The names of the keys that are attached to any lease. */
  readonly attachedKeys: ReadonlySet<string>;
};

export class Checkpoint {
  private readonly iterator: PinnedIterator;
  /** Serializes reads, which share one iterator. */
  private readQueue: Promise<unknown> = Promise.resolve();
  private leases: CheckpointLeases | undefined;
  /** Whether the base of the incremental backup was taken within `maxRecentBaseAgeMs`. */
  private isBaseRecent = false;
  private changedRanges: { since: number; keys: ReadonlyMap<BucketId, readonly ScanRange[]> | undefined } | undefined;
  /**
   * Reused until a part is complete. A paced chunk takes so long that a buffer of its own would survive the minor
   * garbage collections, and cause a full one every second.
   */
  private lines: LineBuffer | undefined;
  private closePromise: Promise<void> | undefined;

  /** Must be called while the engine holds exactly the state to be captured. */
  constructor(private readonly deps: CheckpointDeps) {
    this.iterator = new PinnedIterator(deps.engine, {
      ...fullKeyRange,
      readAheadBytes: bulkReadAheadBytes(deps.engine),
    });
  }

  get metadata(): CheckpointFacts {
    return this.deps.metadata;
  }

  /** Resolves once the checkpoint no longer uses the engine. */
  close(): Promise<void> {
    this.closePromise ??= this.readQueue.then(() => this.iterator.close());
    return this.closePromise;
  }

  /** Reads about `maxBytes`, and at least one record. Rejects with CORRUPT if the state is unreadable. */
  read(request: CheckpointQuery, maxBytes: number): Promise<CheckpointChunk> {
    const chunk = this.readQueue.then(() => {
      if (this.closePromise !== undefined)
        throw new RingraftError('NOT_FOUND', 'the checkpoint for this backup was released. Start the backup again');
      return this.readPart(request, maxBytes);
    });
    this.readQueue = chunk.catch(() => {});
    return chunk;
  }

  /**
   * Returns the checkpoint's metadata. It includes `since` if all changes after the backup cut `baseCut` are still known.
   */
  metadataSince(baseCut: string | undefined): Promise<CheckpointFacts> {
    const { metadata } = this.deps;
    if (baseCut === undefined) return Promise.resolve(metadata);
    const result = this.readQueue.then(async () => {
      const sinceRevision = this.closePromise === undefined ? await this.revisionAt(baseCut) : undefined;
      return sinceRevision === undefined ? metadata : { ...metadata, since: sinceRevision };
    });
    this.readQueue = result.catch(() => {});
    return result;
  }

  private async revisionAt(baseCut: string): Promise<number | undefined> {
    const { shardId, timeMs } = this.deps.metadata;
    const cuts = await this.readRecord(systemKey(shardId, SystemKind.Cuts));
    const cut = cuts === undefined ? undefined : RememberedCuts.decode(cuts).find(baseCut);
    const firstRemovalRecord = cut === undefined ? undefined : await this.readRecord(removalKey(shardId, 0));
    if (cut === undefined || firstRemovalRecord === undefined) return undefined;
    this.isBaseRecent = timeMs - cut.timeMs < maxRecentBaseAgeMs;
    return hasAllRemovalsSince(firstRemovalRecord, cut.revision) ? cut.revision : undefined;
  }

  private async readRecord(key: Buffer): Promise<Buffer | undefined> {
    const [pair] = await this.readPairs(key, keyAfter(key), 1);
    if (pair === undefined) return undefined;
    await new PairVerifier(this.deps.engine).verify([pair]);
    return pair[1];
  }

  private async readPart(request: CheckpointQuery, maxBytes: number): Promise<CheckpointChunk> {
    const { part, after, decided, since, whole = [], buckets } = request;
    const { arc, bucketIds, metadata } = this.deps;
    const branches = new Map(decided);
    const requestedBuckets = new Set(buckets);
    const includesBucket: BucketFilter = (id) => buckets === undefined || requestedBuckets.has(id);
    switch (part) {
      case 'transactions':
        return this.collectLines([transactionRange(arc)], after, maxBytes, transactionLine);
      case 'settled': {
        const settledKeys = await this.readSettledKeys(branches);
        return this.collectLines([transactionRange(arc)], after, maxBytes, (pair) =>
          this.settledLine(pair, branches, settledKeys, includesBucket),
        );
      }
      case 'leases': {
        const ranges = [SystemKind.Leases, SystemKind.LeasedKeys].map((kind) => systemRange(metadata.shardId, kind));
        const leases = await this.loadLeases();
        const settledKeys = await this.readSettledKeys(branches);
        return this.collectLines(ranges, after, maxBytes, (pair) =>
          this.leaseOrLeasedKeyLine(pair, leases, settledKeys, includesBucket),
        );
      }
      case 'gone': {
        const { shardId } = metadata;
        const removals = {
          ...systemRange(shardId, SystemKind.Removals),
          gte: removalKey(shardId, Math.max(1, since ?? 0)),
        };
        const ranges = [removals, systemRange(shardId, SystemKind.LeasedKeys), transactionRange(arc)];
        return this.collectLines(ranges, after, maxBytes, (pair) => {
          const name = goneKeyOf(pair, branches, since ?? 0);
          return name !== undefined && includesBucket(name.bucketId) ? goneLine(name) : undefined;
        });
      }
      default: {
        const fullBuckets = new Set(whole);
        const leases = await this.loadLeases();
        const settledKeys = await this.readSettledKeys(branches);
        const changedRanges = since === undefined ? undefined : await this.changedKeyRanges(since);
        const ranges = [...bucketIds]
          .filter(includesBucket)
          .sort((a, b) => a - b)
          .flatMap((id) => {
            const fullRange = dataRange(id, arc.start, arc.end);
            return changedRanges === undefined || fullBuckets.has(id) ? [fullRange] : (changedRanges.get(id) ?? []);
          });
        return this.collectLines(ranges, after, maxBytes, ([key, value], lines) => {
          const isUnchanged = since !== undefined && revisionOfValueAt(value, 0) <= since;
          if (isUnchanged && !fullBuckets.has(bucketOfDataKey(key)) && !layoutOf(userKeyOfDataKey(key)).hasOwnRevisions)
            return undefined;
          if (leases.attachedKeys.size + settledKeys.size > 0) {
            const keyId = keyIdOf(keyNameOf(key));
            if (leases.attachedKeys.has(keyId) || settledKeys.has(keyId)) return undefined;
          }
          if (maxBytes >= maxFastPathLineBytes && lines.tryAddFastPath(key, value, metadata.timeMs)) return undefined;
          return this.lineOfKey(keyNameOf(key), decodeValue(value), undefined, since !== undefined);
        });
      }
    }
  }

  /**
   * The keys written after a revision, by bucket and in order. Undefined if the change ring has lost some of them, in
   * which case the caller must scan all keys.
   */
  private async changedKeyRanges(
    sinceRevision: number,
  ): Promise<ReadonlyMap<BucketId, readonly ScanRange[]> | undefined> {
    if (this.changedRanges?.since === sinceRevision) return this.changedRanges.keys;
    const { changeRing, clock } = this.deps;
    const pacer = new BackgroundPacer(clock);
    const changedDataKeys = new Map<string, Buffer>();
    let { head } = this.deps;
    while (head.revision > sinceRevision) {
      const page = changeRing.changedKeysNewestFirst(head, sinceRevision, changesPerRead);
      if (page === undefined) break;
      for (const { bucketId, key } of page.changes) {
        const engineKey = dataKey(bucketId, ringHash(key), key);
        changedDataKeys.set(bytesToMapKey(engineKey), engineKey);
      }
      head = page.head;
      await pacer.pace();
    }
    // The change ring has lost some of the changes. A continuous archive asks every few seconds and should not have to
    // scan all data each time, so the ring is enlarged.
    if (head.revision > sinceRevision && this.isBaseRecent) changeRing.grow();
    const keys =
      head.revision > sinceRevision ? undefined : rangesByBucket([...changedDataKeys.values()].sort(Buffer.compare));
    this.changedRanges = { since: sinceRevision, keys };
    return keys;
  }

  /**
   * Returns the backup line of a key. An expired key without history gets a `gone` line if an earlier backup may have
   * an older value of it (`mayBeInBase`), and otherwise no line.
   */
  private lineOfKey(
    name: KeyName,
    stored: StoredValue,
    lease?: BackupLineLease,
    mayBeInBase = false,
  ): string | undefined {
    if (!hasExpired(stored, this.deps.metadata.timeMs) || encodedHistoryIn(stored).length > 0)
      return keyLine(name, stored, lease);
    return mayBeInBase ? goneLine(name) : undefined;
  }

  /** `ranges` must be in key order. */
  private collectLines(
    ranges: readonly ScanRange[],
    after: string | undefined,
    maxBytes: number,
    formatLine: LineFormatter,
  ): Promise<CheckpointChunk> {
    const { clock, pacers } = this.deps;
    const resumeKey = after === undefined ? emptyBytes : Buffer.from(after, 'base64');
    const collect = (pacer: Pacer) => this.collectLinesAfter(resumeKey, ranges, maxBytes, formatLine, pacer);
    // Single-key ranges are the recently changed keys of an incremental backup. Reading them takes a fixed share
    // of the time under any load, because a continuous archive must keep up with the writers.
    return ranges[0]?.isOneKey === true ? collect(new BackgroundPacer(clock)) : pacers.run(collect);
  }

  private async collectLinesAfter(
    resumeKey: Buffer,
    ranges: readonly ScanRange[],
    maxBytes: number,
    formatLine: LineFormatter,
    pacer: Pacer,
  ): Promise<CheckpointChunk> {
    const { engine, rateLimiter, clock } = this.deps;
    const deadlineMs = clock.nowMs() + maxChunkMs;
    this.lines ??= new LineBuffer();
    const lines = this.lines;
    lines.clear();
    let lastVisitedKey: Buffer | undefined;
    for (const { gte, lt, isOneKey = false } of ranges) {
      if (Buffer.compare(resumeKey, lt) >= 0) continue;
      const pairVerifier = new PairVerifier(engine);
      let startKey: Buffer | undefined = Buffer.compare(resumeKey, gte) >= 0 ? keyAfter(resumeKey) : gte;
      while (startKey !== undefined) {
        const pairs: readonly EnginePair[] = await this.readPairs(startKey, lt, isOneKey ? 1 : pairsPerRead);
        await pairVerifier.verify(pairs);
        startKey = undefined;
        const lengthBefore = lines.length;
        for (const pair of pairs) {
          const lineOrPromise = formatLine(pair, lines);
          const line = typeof lineOrPromise === 'object' ? await lineOrPromise : lineOrPromise;
          // A long record may fill a whole message, so the chunk ends before it, and it is sent alone in the next one.
          if (line !== undefined && lines.recordCount > 0 && line.length >= maxBytes)
            return toChunk(lines, lastVisitedKey);
          if (line !== undefined) lines.add(line);
          startKey = lastVisitedKey = pair[0];
          if (lines.recordCount > 0 && lines.length >= maxBytes) return toChunk(lines, startKey);
        }
        await pacer.pace();
        const readBytes = pairs.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
        await rateLimiter.acquire(readBytes);
        // A chunk that ends within a page costs a seek, and the rest of the page is read again.
        const isNearlyFull = pairs.length > 1 && 2 * lines.length - lengthBefore > maxBytes;
        if ((isNearlyFull || clock.nowMs() >= deadlineMs) && startKey !== undefined) return toChunk(lines, startKey);
        startKey = startKey === undefined || isOneKey ? undefined : keyAfter(startKey);
      }
    }
    this.lines = undefined;
    return toChunk(lines, undefined);
  }

  /** Reads the next pairs from `from` on. An empty result means that the range is exhausted. */
  private readPairs(startKey: Buffer, lt: Buffer, count = pairsPerRead): Promise<readonly EnginePair[]> {
    return this.iterator.read(startKey, lt, count);
  }

  private async *pairsOf({ gte, lt }: EngineRange): AsyncGenerator<EnginePair> {
    const pairVerifier = new PairVerifier(this.deps.engine);
    for (let startKey = gte; ;) {
      const pairs = await this.readPairs(startKey, lt);
      const lastPair = pairs.at(-1);
      if (lastPair === undefined) return;
      await pairVerifier.verify(pairs);
      yield* pairs;
      startKey = keyAfter(lastPair[0]);
    }
  }

  private async readValue({ bucketId, key }: KeyName): Promise<StoredValue | undefined> {
    const value = await this.readRecord(dataKey(bucketId, ringHash(key), key));
    return value === undefined ? undefined : decodeValue(value);
  }

  private async loadLeases(): Promise<CheckpointLeases> {
    if (this.leases !== undefined) return this.leases;
    const { shardId } = this.deps.metadata;
    const names = new Map<number, Buffer>();
    const attachedKeys = new Set<string>();
    for await (const [key, record] of this.pairsOf(systemRange(shardId, SystemKind.Leases))) {
      const { revision, name, isEnded } = decodeLeaseRecord(key, record);
      if (!isEnded) names.set(revision, name);
    }
    for await (const [key, record] of this.pairsOf(systemRange(shardId, SystemKind.LeasedKeys)))
      attachedKeys.add(keyIdOf(decodeAttachedKey(key, record)));
    this.leases = { names, attachedKeys };
    return this.leases;
  }

  /**
   * The line for a lease or a leased key. An ended lease and its keys are left out, since they are about to be removed.
   */
  private async leaseOrLeasedKeyLine(
    [key, record]: EnginePair,
    { names }: CheckpointLeases,
    settledKeys: SettledKeys,
    includesBucket: BucketFilter,
  ): Promise<string | undefined> {
    if (key[3] === SystemKind.Leases) {
      const { bucketId, name, ttlMs, isEnded } = decodeLeaseRecord(key, record);
      return isEnded || !includesBucket(bucketId) ? undefined : leaseLine(bucketId, name, ttlMs);
    }
    const { leaseRevision, ...name } = decodeAttachedKey(key, record);
    if (!includesBucket(name.bucketId)) return undefined;
    const settledKey = settledKeys.get(keyIdOf(name));
    // The transaction's write detaches the key from its lease.
    if (settledKey !== undefined && settledKey.leasedPlan === undefined) return undefined;
    const lease = names.get(leaseRevision);
    if (lease === undefined) return undefined;
    const previous = await this.readValue(name);
    const stored = settledKey?.leasedPlan
      ? layoutOf(name.key).settledValue(settledKey.leasedPlan, previous, this.deps.metadata, settledKey.ordinal)
      : previous;
    return stored && this.lineOfKey(name, stored, { name: lease, isUnmigrated: name.isUnmigrated });
  }

  private async readSettledKeys(branches: ReadonlyMap<string, number>): Promise<SettledKeys> {
    const names = new Map<string, SettledKey>();
    const counts = new Map<BucketId, number>();
    if (branches.size === 0) return names;
    for await (const pair of this.pairsOf(transactionRange(this.deps.arc))) {
      const settledKey = settledKeyOf(pair, branches);
      if (settledKey === undefined) continue;
      const { name, plan } = settledKey;
      const ordinal = (counts.get(name.bucketId) ?? 0) + 1;
      counts.set(name.bucketId, ordinal);
      names.set(keyIdOf(name), { ordinal, leasedPlan: plan.keepsLease === true ? plan : undefined });
    }
    return names;
  }

  private async settledLine(
    pair: EnginePair,
    branches: ReadonlyMap<string, number>,
    settledKeys: SettledKeys,
    includesBucket: BucketFilter,
  ): Promise<string | undefined> {
    const settledKey = settledKeyOf(pair, branches);
    if (settledKey === undefined || !includesBucket(settledKey.name.bucketId)) return undefined;
    const { name, plan } = settledKey;
    // Such a key follows its lease in the part `leases`.
    if (plan.keepsLease === true) return undefined;
    const { metadata } = this.deps;
    const previous = await this.readValue(name);
    const { ordinal } = settledKeys.get(keyIdOf(name)) as SettledKey;
    const stored = layoutOf(name.key).settledValue(plan, previous, metadata, ordinal);
    return stored === undefined ? undefined : this.lineOfKey(name, stored);
  }
}

const keyNameOf = (key: Buffer): KeyName => ({ bucketId: bucketOfDataKey(key), key: userKeyOfDataKey(key) });

function rangesByBucket(keys: readonly Buffer[]): ReadonlyMap<BucketId, readonly ScanRange[]> {
  const byBucket = new Map<BucketId, ScanRange[]>();
  for (const key of keys) {
    byBucket.getOrInsert(bucketOfDataKey(key), []).push({ gte: key, lt: keyAfter(key), isOneKey: true });
  }
  return byBucket;
}

const toChunk = (buffer: LineBuffer, lastKey: Buffer | undefined): CheckpointChunk => ({
  lines: buffer.copyLines(),
  records: buffer.recordCount,
  next: lastKey?.toString('base64'),
});

function transactionLine([key, record]: EnginePair): string | undefined {
  const parsedKey = decodeTransactionKey(key);
  if ('lock' in parsedKey) return lockLine(decodeKeyLock(record).attempt);
  return parsedKey.isAborted ? undefined : decisionLine(parsedKey.attempt, decodeDecision(record).branch);
}

/** Returns a key that an earlier checkpoint may have reported, and that this one omits or reports in another part. */
function goneKeyOf(
  pair: EnginePair,
  branches: ReadonlyMap<string, number>,
  sinceRevision: number,
): KeyName | undefined {
  const [key, record] = pair;
  if (!isSystemKey(key)) return settledKeyOf(pair, branches)?.name;
  if (key[3] === SystemKind.Removals) {
    const removal = decodeRemoval(key, record);
    // A removed key's history is dropped without a new revision, so such a record at revision `since` may be newer than
    // the base backup.
    return removal.revision > sinceRevision || isDroppedHistoryKey(key) ? removal : undefined;
  }
  const attachedKey = decodeAttachedKey(key, record);
  return attachedKey.revision > sinceRevision || layoutOf(attachedKey.key).hasOwnRevisions ? attachedKey : undefined;
}
