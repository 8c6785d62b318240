/**
 * A checkpoint for a backup: one shard's state after one log entry, pinned by an engine iterator for as long as the
 * backup needs it. It is read in pieces. Each request names the position to continue from, so requests can be retried.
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
  BackgroundWork,
  type BucketId,
  type Clock,
  emptyBytes,
  ForegroundPacer,
  isOrderedKey,
  keyAfter,
  mapKey,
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
  nameOf,
} from '../../../protocol/wire/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import type { ChangeHead, ChangeRing } from '../changes/change-ring.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { decodeRemoval, isForgotten, isKnownSince, removalKey } from '../changes/removals.js';
import { decodeAttachedKey, decodeLeaseRecord } from '../leases/lease-records.js';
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
import { PairCheck } from '../records/pair-check.js';
import { PinnedIterator, wholeEngine } from '../records/pinned-iterator.js';
import { decodeValue, isLive, revisionOfValueAt, type StoredValue, versionsIn } from '../records/stored-values.js';
import { readTransactionKey, transactionRange } from '../records/transaction-records.js';
import { isRemoved } from '../records/versions.js';
import { LineBuffer, maxPlainLineBytes } from './line-buffer.js';
import { decisionLine, goneLine, keyLine, type LeaseOfLine, leaseLine, lockLine } from './record-lines.js';
import { settledIn, settledOrderedValue, settledValue } from './settled-keys.js';

const pairsPerRead = 256;
/** About one read of small records. */
const readAheadBytes = 32 * 1024;
const changesPerRead = 1000;
const recentMs = 120_000;
/**
 * The time limit for one piece, so that the requester gets a response soon even if reading is slow or little has
 * changed.
 */
const maxPieceMs = 2000;

export type CheckpointPiece = {
  readonly lines: Buffer;
  readonly records: number;
  /** The position to continue from. Undefined after the last piece. */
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

export type CheckpointParts = {
  readonly engine: Engine;
  readonly facts: CheckpointFacts;
  readonly arc: Arc;
  readonly bucketIds: readonly BucketId[];
  /** Limits the rate at which data is read. */
  readonly pace: TokenBucket;
  readonly clock: Clock;
  /** A counter that rises with foreground reads and writes. */
  readonly demand: () => number;
  readonly changes: ChangeRing;
  /** The newest change of the shard that the checkpoint includes. */
  readonly head: ChangeHead;
};

/** `isOneKey` means that the range can contain only a single key. */
type Range = EngineRange & { readonly isOneKey?: boolean };

type IsWanted = (bucketId: BucketId) => boolean;
/** Returns the line of a pair, if it has one that was not added to `lines` directly. */
type LineOf = (pair: EnginePair, lines: LineBuffer) => Promise<string | undefined> | string | undefined;
/** The names of the keys that the `settled` part reports, each with its number within its bucket, from 1. */
type Settled = ReadonlyMap<string, number>;
type Leases = {
  /** The names of the leases that have not ended, by the revision of their grant. */
  readonly names: ReadonlyMap<number, Buffer>;
  /** The names of the keys that are attached to any lease. */
  readonly hanging: ReadonlySet<string>;
};

export class Checkpoint {
  private readonly iterator: PinnedIterator;
  /** Serializes reads, which share one iterator. */
  private reading: Promise<unknown> = Promise.resolve();
  private leases: Leases | undefined;
  /** Whether the base of the incremental backup was taken within `recentMs`. */
  private isBaseRecent = false;
  private changed: { since: number; keys: ReadonlyMap<BucketId, readonly Range[]> | undefined } | undefined;
  private closing: Promise<void> | undefined;

  /** Must be called while the engine holds exactly the state to be captured. */
  constructor(private readonly parts: CheckpointParts) {
    this.iterator = new PinnedIterator(parts.engine, { ...wholeEngine, readAheadBytes });
  }

  get facts(): CheckpointFacts {
    return this.parts.facts;
  }

  /** Resolves once the checkpoint no longer uses the engine. */
  close(): Promise<void> {
    this.closing ??= this.reading.then(() => this.iterator.close());
    return this.closing;
  }

  /** Reads about `maxBytes`, and at least one record. Rejects with CORRUPT if the state is unreadable. */
  read(request: CheckpointQuery, maxBytes: number): Promise<CheckpointPiece> {
    const piece = this.reading.then(() => {
      if (this.closing !== undefined)
        throw new RingraftError('NOT_FOUND', 'the checkpoint for this backup was released. Start the backup again');
      return this.readPart(request, maxBytes);
    });
    this.reading = piece.catch(() => {});
    return piece;
  }

  /**
   * Returns the checkpoint's metadata. It includes `since` if all changes after the backup cut `base` are still known.
   */
  factsSince(base: string | undefined): Promise<CheckpointFacts> {
    const { facts } = this.parts;
    if (base === undefined) return Promise.resolve(facts);
    const told = this.reading.then(async () => {
      const since = this.closing === undefined ? await this.revisionAt(base) : undefined;
      return since === undefined ? facts : { ...facts, since };
    });
    this.reading = told.catch(() => {});
    return told;
  }

  private async revisionAt(base: string): Promise<number | undefined> {
    const { shardId, timeMs } = this.parts.facts;
    const cuts = await this.recordOf(systemKey(shardId, SystemKind.Cuts));
    const cut = cuts === undefined ? undefined : RememberedCuts.decode(cuts).find(base);
    const first = cut === undefined ? undefined : await this.recordOf(removalKey(shardId, 0));
    if (cut === undefined || first === undefined) return undefined;
    this.isBaseRecent = timeMs - cut.timeMs < recentMs;
    return isKnownSince(first, cut.revision) ? cut.revision : undefined;
  }

  private async recordOf(key: Buffer): Promise<Buffer | undefined> {
    const [pair] = await this.pairsFrom(key, keyAfter(key), 1);
    if (pair === undefined) return undefined;
    await new PairCheck(this.parts.engine).check([pair]);
    return pair[1];
  }

  private async readPart(request: CheckpointQuery, maxBytes: number): Promise<CheckpointPiece> {
    const { part, after, decided, since, whole = [], buckets } = request;
    const { arc, bucketIds, facts } = this.parts;
    const branches = new Map(decided);
    const wanted = new Set(buckets);
    const isWanted: IsWanted = (id) => buckets === undefined || wanted.has(id);
    switch (part) {
      case 'transactions':
        return this.collect([transactionRange(arc)], after, maxBytes, transactionLine);
      case 'settled': {
        const settled = await this.settledKeys(branches);
        return this.collect([transactionRange(arc)], after, maxBytes, (pair) =>
          this.settledLine(pair, branches, settled, isWanted),
        );
      }
      case 'leases': {
        const ranges = [SystemKind.Leases, SystemKind.LeasedKeys].map((kind) => systemRange(facts.shardId, kind));
        const leases = await this.leasesHere();
        const settled = await this.settledKeys(branches);
        return this.collect(ranges, after, maxBytes, (pair) => this.leasedLine(pair, leases, settled, isWanted));
      }
      case 'gone': {
        const { shardId } = facts;
        const removals = {
          ...systemRange(shardId, SystemKind.Removals),
          gte: removalKey(shardId, Math.max(1, since ?? 0)),
        };
        const ranges = [removals, systemRange(shardId, SystemKind.LeasedKeys), transactionRange(arc)];
        return this.collect(ranges, after, maxBytes, (pair) => {
          const name = goneIn(pair, branches, since ?? 0);
          return name !== undefined && isWanted(name.bucketId) ? goneLine(name) : undefined;
        });
      }
      default: {
        const isWhole = new Set(whole);
        const leases = await this.leasesHere();
        const settled = await this.settledKeys(branches);
        const changed = since === undefined ? undefined : await this.changedKeys(since);
        const ranges = [...bucketIds]
          .filter(isWanted)
          .sort((one, other) => one - other)
          .flatMap((id) => {
            const all = dataRange(id, arc.start, arc.end);
            return changed === undefined || isWhole.has(id) ? [all] : (changed.get(id) ?? []);
          });
        return this.collect(ranges, after, maxBytes, ([key, value], lines) => {
          const isOld = since !== undefined && revisionOfValueAt(value, 0) <= since;
          if (isOld && !isWhole.has(bucketOfDataKey(key)) && !isOrderedKey(userKeyOfDataKey(key))) return undefined;
          if (leases.hanging.size + settled.size > 0) {
            const text = nameOf(keyNameOf(key));
            if (leases.hanging.has(text) || settled.has(text)) return undefined;
          }
          if (maxBytes >= maxPlainLineBytes && lines.addPlain(key, value, facts.timeMs)) return undefined;
          return this.lineOfKey(keyNameOf(key), decodeValue(value), undefined, since !== undefined);
        });
      }
    }
  }

  /**
   * The keys written after a revision, by bucket and in order. Undefined if the change ring has lost some of them, in
   * which case the caller must scan all keys.
   */
  private async changedKeys(since: number): Promise<ReadonlyMap<BucketId, readonly Range[]> | undefined> {
    if (this.changed?.since === since) return this.changed.keys;
    const { changes, clock } = this.parts;
    const work = new BackgroundWork(clock);
    const found = new Map<string, Buffer>();
    let { head } = this.parts;
    while (head.revision > since) {
      const some = changes.keysBefore(head, since, changesPerRead);
      if (some === undefined) break;
      for (const { bucketId, key } of some.changes) {
        const stored = dataKey(bucketId, ringHash(key), key);
        found.set(mapKey(stored), stored);
      }
      head = some.head;
      await work.rest();
    }
    // The change ring has lost some of the changes. A continuous archive asks every few seconds and should not have to
    // scan all data each time, so the ring is enlarged.
    if (head.revision > since && this.isBaseRecent) changes.grow();
    const keys = head.revision > since ? undefined : rangesByBucket([...found.values()].sort(Buffer.compare));
    this.changed = { since, keys };
    return keys;
  }

  /**
   * Returns the backup line of a key. An expired key without history gets a `gone` line if an earlier backup may have
   * an older value of it (`mayBeKnown`), and otherwise no line.
   */
  private lineOfKey(name: KeyName, stored: StoredValue, lease?: LeaseOfLine, mayBeKnown = false): string | undefined {
    const isOver = !isLive(stored, this.parts.facts.timeMs) && !isRemoved(stored);
    if (!isOver || versionsIn(stored).length > 0) return keyLine(name, stored, lease);
    return mayBeKnown ? goneLine(name) : undefined;
  }

  /** `ranges` must be in key order. */
  private async collect(
    ranges: readonly Range[],
    after: string | undefined,
    maxBytes: number,
    lineOf: LineOf,
  ): Promise<CheckpointPiece> {
    const { engine, pace, clock, demand } = this.parts;
    const last = after === undefined ? emptyBytes : Buffer.from(after, 'base64');
    // Single-key ranges are the recently changed keys of an incremental backup. Reading them takes a fixed share
    // of the time under any load, because a continuous archive must keep up with the writers.
    const work = ranges[0]?.isOneKey === true ? new BackgroundWork(clock) : new ForegroundPacer(clock, demand);
    const untilMs = clock.nowMs() + maxPieceMs;
    const lines = new LineBuffer();
    let passed: Buffer | undefined;
    for (const { gte, lt, isOneKey = false } of ranges) {
      if (Buffer.compare(last, lt) >= 0) continue;
      const check = new PairCheck(engine);
      let from: Buffer | undefined = Buffer.compare(last, gte) >= 0 ? keyAfter(last) : gte;
      while (from !== undefined) {
        const pairs: readonly EnginePair[] = await this.pairsFrom(from, lt, isOneKey ? 1 : pairsPerRead);
        await check.check(pairs);
        from = undefined;
        for (const pair of pairs) {
          const found = lineOf(pair, lines);
          const line = typeof found === 'object' ? await found : found;
          // A long record may fill a whole message, so the piece ends before it, and it is sent alone in the next one.
          if (line !== undefined && lines.records > 0 && line.length >= maxBytes) return pieceOf(lines, passed);
          if (line !== undefined) lines.add(line);
          from = passed = pair[0];
          if (lines.records > 0 && lines.length >= maxBytes) return pieceOf(lines, from);
        }
        await work.rest();
        const readBytes = pairs.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
        await pace.take(readBytes);
        if (clock.nowMs() >= untilMs && from !== undefined) return pieceOf(lines, from);
        from = from === undefined || isOneKey ? undefined : keyAfter(from);
      }
    }
    return pieceOf(lines, undefined);
  }

  /** Reads the next pairs from `from` on. An empty result means that the range is exhausted. */
  private pairsFrom(from: Buffer, lt: Buffer, count = pairsPerRead): Promise<readonly EnginePair[]> {
    return this.iterator.read(from, lt, count);
  }

  private async *pairsOf({ gte, lt }: EngineRange): AsyncGenerator<EnginePair> {
    const check = new PairCheck(this.parts.engine);
    for (let from = gte; ; ) {
      const pairs = await this.pairsFrom(from, lt);
      const last = pairs.at(-1);
      if (last === undefined) return;
      await check.check(pairs);
      yield* pairs;
      from = keyAfter(last[0]);
    }
  }

  private async valueOf({ bucketId, key }: KeyName): Promise<StoredValue | undefined> {
    const value = await this.recordOf(dataKey(bucketId, ringHash(key), key));
    return value === undefined ? undefined : decodeValue(value);
  }

  private async leasesHere(): Promise<Leases> {
    if (this.leases !== undefined) return this.leases;
    const { shardId } = this.parts.facts;
    const names = new Map<number, Buffer>();
    const hanging = new Set<string>();
    for await (const [key, record] of this.pairsOf(systemRange(shardId, SystemKind.Leases))) {
      const { revision, name, isOver } = decodeLeaseRecord(key, record);
      if (!isOver) names.set(revision, name);
    }
    for await (const [key, record] of this.pairsOf(systemRange(shardId, SystemKind.LeasedKeys)))
      hanging.add(nameOf(decodeAttachedKey(key, record)));
    this.leases = { names, hanging };
    return this.leases;
  }

  /**
   * The line for a lease or a leased key. An ended lease and its keys are left out, since they are about to be removed.
   */
  private async leasedLine(
    [key, record]: EnginePair,
    { names }: Leases,
    settled: Settled,
    isWanted: IsWanted,
  ): Promise<string | undefined> {
    if (key[3] === SystemKind.Leases) {
      const { bucketId, name, ttlMs, isOver } = decodeLeaseRecord(key, record);
      return isOver || !isWanted(bucketId) ? undefined : leaseLine(bucketId, name, ttlMs);
    }
    const { leaseRevision, ...name } = decodeAttachedKey(key, record);
    if (!isWanted(name.bucketId)) return undefined;
    // The transaction's write detaches the key from its lease.
    if (settled.has(nameOf(name))) return undefined;
    const lease = names.get(leaseRevision);
    if (lease === undefined) return undefined;
    const stored = await this.valueOf(name);
    return stored && this.lineOfKey(name, stored, { name: lease, isLegacy: name.isLegacy });
  }

  private async settledKeys(branches: ReadonlyMap<string, number>): Promise<Settled> {
    const names = new Map<string, number>();
    const counts = new Map<BucketId, number>();
    if (branches.size === 0) return names;
    for await (const pair of this.pairsOf(transactionRange(this.parts.arc))) {
      const name = settledIn(pair, branches)?.name;
      if (name === undefined) continue;
      const number = (counts.get(name.bucketId) ?? 0) + 1;
      counts.set(name.bucketId, number);
      names.set(nameOf(name), number);
    }
    return names;
  }

  private async settledLine(
    pair: EnginePair,
    branches: ReadonlyMap<string, number>,
    numbers: Settled,
    isWanted: IsWanted,
  ): Promise<string | undefined> {
    const settled = settledIn(pair, branches);
    if (settled === undefined || !isWanted(settled.name.bucketId)) return undefined;
    const { name, plan } = settled;
    const { facts } = this.parts;
    const held = await this.valueOf(name);
    // No revision of an ordered bucket is above the shard's.
    const stored = isOrderedKey(name.key)
      ? settledOrderedValue(plan, held, facts.revision + (numbers.get(nameOf(name)) as number), facts.timeMs)
      : settledValue(plan, held, facts);
    return stored === undefined ? undefined : this.lineOfKey(name, stored);
  }
}

const keyNameOf = (key: Buffer): KeyName => ({ bucketId: bucketOfDataKey(key), key: userKeyOfDataKey(key) });

function rangesByBucket(keys: readonly Buffer[]): ReadonlyMap<BucketId, readonly Range[]> {
  const found = new Map<BucketId, Range[]>();
  for (const key of keys) {
    const id = bucketOfDataKey(key);
    const ranges = found.get(id) ?? [];
    found.set(id, ranges);
    ranges.push({ gte: key, lt: keyAfter(key), isOneKey: true });
  }
  return found;
}

const pieceOf = ({ lines, records }: LineBuffer, last: Buffer | undefined): CheckpointPiece => ({
  lines,
  records,
  next: last?.toString('base64'),
});

function transactionLine([key, record]: EnginePair): string | undefined {
  const about = readTransactionKey(key);
  if ('lock' in about) return lockLine(decodeKeyLock(record).attempt);
  return about.isGivenUp ? undefined : decisionLine(about.attempt, decodeDecision(record).branch);
}

/** Returns a key that an earlier checkpoint may have reported, and that this one omits or reports in another part. */
function goneIn(pair: EnginePair, branches: ReadonlyMap<string, number>, since: number): KeyName | undefined {
  const [key, record] = pair;
  if (!isSystemKey(key)) return settledIn(pair, branches)?.name;
  if (key[3] === SystemKind.Removals) {
    const removal = decodeRemoval(key, record);
    // A removed key's history is dropped without a new revision, so such a record at revision `since` may be newer than
    // the base backup.
    return removal.revision > since || isForgotten(key) ? removal : undefined;
  }
  const hanging = decodeAttachedKey(key, record);
  return hanging.revision > since || isOrderedKey(hanging.key) ? hanging : undefined;
}
