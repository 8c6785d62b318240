/** The in-memory state of one shard, other than its data. */

import {
  assert,
  type BucketId,
  type Clock,
  firstFeatureLevel,
  IdRanges,
  newestFeatureLevel,
  type ShardId,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Barrier, FailoverLog } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { defaultRemovalLimits, RemovalTally } from '../changes/removal-tally.js';
import { followsRule } from '../formats/entry-rules.js';
import type { IndexChanges } from '../indexes/index-changes.js';
import { encodeShardIndexes, type ShardIndexes } from '../indexes/shard-indexes.js';
import { UniqueFields } from '../indexes/unique-fields.js';
import { LeaseTable } from '../leases/lease-table.js';
import {
  type Arc,
  bucketOfDataKey,
  isDataKey,
  isOnArc,
  ringPositionOfDataKey,
  type ShardIdAndArc,
  SystemKind,
  systemKey,
} from '../records/keys.js';
import { KeyFences } from '../sessions/key-fences.js';
import { defaultSequencesPerPage } from '../sessions/outcome-pages.js';
import { OutcomeRecord } from '../sessions/outcome-record.js';
import { type SessionLimits, SessionTable } from '../sessions/sessions.js';
import type { SessionCopy } from '../splits/inherited-sessions.js';
import { BucketHeads } from './bucket-heads.js';
import type { BucketTally } from './bucket-tally.js';
import type { PendingWrites } from './pending-writes.js';
import { ReceiverState } from './receiver-state.js';
import { decodePosition, encodePosition, type StoredArc } from './shard-records.js';
import { TransactionTable } from './transaction-table.js';

/**
 * The whole session table is written after this many entries, or this many bytes of outcome records. A start replays
 * those records, and one entry of a bulk load has hundreds of outcomes.
 */
const sessionTableEveryEntries = 512;
const maxOutcomeRecordBytes = 128 * 1024;
/** A large table waits for more entries, so that each pays for encoding no more than this. */
const maxSessionTableBytesPerEntry = 256;

/**
 * If a timestamp is behind log time by more than this, log time is reset to it: the earlier leader's clock was wrong.
 */
const logTimeResetThresholdMs = 60_000;
/** The maximum that one entry advances session time, whatever its timestamp. */
const maxSessionStepMs = 10_000;

/** The applied position of a shard's state machine. */
export type ShardPosition = {
  readonly shardId: ShardId;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly configuration: Configuration;
  /**
   * The state must not be used, because a snapshot installation was interrupted and cannot be finished, or the state is
   * unreadable.
   */
  readonly needsSnapshot: boolean;
  /** The removed buckets. Their data is deleted, or is being deleted. */
  readonly droppedBuckets: IdRanges<BucketId>;
  /** Absent if the shard has never been part of a split. */
  readonly storedArc?: Arc;
};

const emptyConfiguration: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };

/** Returns the arc of a shard that has none stored in its state. */
export type ArcOf = (shardId: ShardId) => Arc;

export class ShardState {
  appliedIndex = 0;
  appliedTerm = 0;
  configuration: Configuration = emptyConfiguration;
  /**
   * The feature level under which the next entry is applied: the highest that any entry has named. It never decreases,
   * so that a leader with a stale cluster map cannot bring back rules that do not understand newer records.
   */
  featureLevel = firstFeatureLevel;
  /** The newest revision. Each mutation gets its own, and none is reused. */
  revision = 0;
  /** Records under which leadership each revision was assigned. */
  failoverLog = FailoverLog.initial;
  /**
   * See `ChangeHead`. It restarts at 0 when the state is replaced, because the change ring does not know that state's
   * history.
   */
  lastChangePosition = 0;
  /** Every removal after this revision has a removal record. */
  removalsFrom = Number.POSITIVE_INFINITY;
  readonly removals: RemovalTally;
  /**
   * Log time, which is "now" for every decision of the state machine. It follows the timestamps of the entries, and
   * stands still when one is slightly behind, because leaders' clocks differ. If a timestamp is far behind, an earlier
   * clock was wrong, and log time goes back: standing still for hours would expire TTLs that have just begun.
   */
  timeMs = 0;
  /** How far log time is ahead of the timestamp of the entry being applied. */
  logTimeAheadMs = 0;
  /**
   * Session time, by which sessions age. It never decreases, and advances by at most `maxSessionStepMs` per entry. A
   * leader's clock that jumps ahead must not make the shard forget outcomes, or a retry would take effect twice.
   */
  sessionTimeMs = 0;
  sessions: SessionTable;
  /** The log index up to which the session table in the engine is current. */
  sessionTableIndex = 0;
  /** The size of that table. */
  sessionTableBytes = 0;
  /** The session changes of the entries since the last batch. */
  readonly outcomeRecord = new OutcomeRecord();
  /** The log indexes of the outcome records that are in the engine or being written. */
  private outcomeRecords: number[] = [];
  /** Their total size. */
  private outcomeRecordBytes = 0;
  /** The copy of its ancestors' parked sessions, if that was unfinished when the shard was loaded. */
  sessionCopy: SessionCopy | undefined;
  needsSnapshot = false;
  /** The arc that the log has assigned. Undefined if the shard has never been part of a split. */
  storedArc: StoredArc | undefined;
  /** Resolves when the split entry in progress is applied or abandoned. */
  splitPromise: Promise<void> | undefined;
  /**
   * The buckets that the log has dropped. Commands on them do nothing. The object is immutable, and is replaced on
   * change.
   */
  droppedBuckets = new IdRanges<BucketId>();
  /** The secondary indexes. Undefined if no bucket has had one since the shard was opened. */
  indexes: ShardIndexes | undefined;
  uniqueFields = new UniqueFields();
  bucketHeads = new BucketHeads();
  receiverState = new ReceiverState();
  readonly keyFences: KeyFences;
  /**
   * The tallies of the buckets with a quota, if any. They are derived locally, and do not affect how entries are
   * applied.
   */
  quotaTallies: Map<BucketId, BucketTally> | undefined;
  /** The backup cuts that the shard remembers. The object is immutable, and is replaced on change. */
  backupCuts = new RememberedCuts();
  /** Set while the state is being loaded, replaced or removed. Background work must not write to the shard. */
  isInTransition = false;
  leases: LeaseTable;
  readonly transactions = new TransactionTable();
  /** Work that is queued behind an apply that waits for old values. */
  readonly applyQueue: (() => void)[] = [];
  /** Called for every batch with changes of this shard, to add records atomically with them. */
  onWriting: ((batch: EngineBatch) => void) | undefined;
  /** Applied changes that are not being written yet. Owned by the write pipeline. */
  pendingWrites: PendingWrites | undefined;
  /**
   * Changes that are being written and are not visible in the engine yet, oldest first. Owned by the write pipeline.
   */
  readonly inFlightWrites: PendingWrites[] = [];
  isApplying = false;
  /** Set while only some of an entry's changes are made. */
  isEntryPartlyApplied = false;
  /** Set by an entry that requests a digest of the state after it (`Digests`). */
  isDigestRequested = false;
  /** Set by an entry that requests a checkpoint of the state after it (`Checkpoints`). */
  barrier: Barrier | undefined;
  /** Set when the next entry needs a value that the engine cannot read. */
  isApplyHalted = false;

  constructor(
    readonly shardId: ShardId,
    private readonly arcOf: ArcOf,
    private readonly limits: SessionLimits,
    removalLimits = defaultRemovalLimits,
  ) {
    this.removals = new RemovalTally(removalLimits);
    this.sessions = new SessionTable(limits);
    this.leases = new LeaseTable(shardId);
    this.keyFences = new KeyFences(shardId, (bucketId) => this.hasDropped(bucketId));
  }

  /** A split changes the arc. Long-running work continues with the arc that it started with. */
  get arc(): Arc {
    return this.storedArc ?? this.arcOf(this.shardId);
  }

  /** Whether a split has moved the key to another shard. */
  hasMovedKey(key: Buffer): boolean {
    return this.storedArc !== undefined && !isOnArc(ringHash(key), this.storedArc);
  }

  /** The minimum time for which outcomes are remembered. */
  get outcomeRetentionMs(): number {
    return this.limits.idleMs;
  }

  /** The current slot of session time. Deduplication records on disk expire by slot (`request-records.ts`). */
  get sessionSlot(): number {
    return Math.floor(this.sessionTimeMs / this.limits.idleMs);
  }

  get sequencesPerPage(): number {
    return this.limits.sequencesPerPage ?? defaultSequencesPerPage;
  }

  /** Reads a record that is not in the engine yet. `name` is its engine key as a string. */
  readPending(name: string): Buffer | undefined {
    let record = this.pendingWrites?.readPending(name);
    for (let i = this.inFlightWrites.length - 1; record === undefined && i >= 0; i--)
      record = this.inFlightWrites[i]?.readPending(name);
    return record;
  }

  /** Yields the index changes that are not in the engine yet, oldest first. */
  *unwrittenIndexChanges(): Generator<IndexChanges> {
    for (const { indexUpdates } of this.inFlightWrites) if (indexUpdates !== undefined) yield indexUpdates;
    if (this.pendingWrites?.indexUpdates !== undefined) yield this.pendingWrites.indexUpdates;
  }

  get position(): ShardPosition {
    const { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot, droppedBuckets } = this;
    const position = { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot, droppedBuckets };
    return this.storedArc === undefined ? position : { ...position, storedArc: this.storedArc };
  }

  /** Whether values get a checksum. Release 0.1 would take it for part of the value. */
  get hasChecksums(): boolean {
    return followsRule(this.featureLevel, 'valueChecksums');
  }

  /** Whether the feature level calls for removal records, but the shard has not started keeping them. */
  get needsRemovalRecords(): boolean {
    return this.removalsFrom === Number.POSITIVE_INFINITY && followsRule(this.featureLevel, 'removalRecords');
  }

  /** Called before an entry of this feature level is applied. */
  raiseFeatureLevel(requiredLevel: number): void {
    assert(
      requiredLevel <= newestFeatureLevel,
      () => `a log entry requires feature level ${requiredLevel}, but this version supports only ${newestFeatureLevel}`,
    );
    if (requiredLevel > this.featureLevel) this.featureLevel = requiredLevel;
  }

  /** Called before an entry with this timestamp is applied. */
  advanceTime(stampMs: number): void {
    const previousTimeMs = this.timeMs;
    this.timeMs = stampMs < previousTimeMs - logTimeResetThresholdMs ? stampMs : Math.max(previousTimeMs, stampMs);
    this.logTimeAheadMs = this.timeMs - stampMs;
    this.sessionTimeMs += Math.min(Math.max(0, this.timeMs - previousTimeMs), maxSessionStepMs);
  }

  /** Resolves once no apply is in progress. */
  async untilApplied(clock: Pick<Clock, 'defer'>): Promise<void> {
    while (this.isApplying) await (this.splitPromise ?? new Promise<void>((resolve) => clock.defer(resolve)));
  }

  /** Runs the queued work, until some of it has to wait again. */
  resumeApplying(): void {
    assert(this.isApplying, 'only the apply that holds up the queue may resume it');
    this.isApplying = false;
    while (!this.isApplying && this.applyQueue.length > 0) this.applyQueue.shift()?.();
  }

  abortApplying(): void {
    this.isApplyHalted = true;
    this.isApplying = false;
    this.applyQueue.length = 0;
  }

  /**
   * Converts an expiry time that is based on the entry's timestamp to log time, so that the TTL keeps its length. 0
   * means no expiry.
   */
  toLogTimeExpiry(expiresAtMs: number): number {
    return expiresAtMs > 0 ? expiresAtMs + this.logTimeAheadMs : 0;
  }

  /** The TTL of an expiry time that is based on the entry's timestamp. */
  ttlOf(expiresAtMs: number): number {
    return expiresAtMs + this.logTimeAheadMs - this.timeMs;
  }

  hasDropped(bucketId: BucketId): boolean {
    return this.droppedBuckets.size > 0 && this.droppedBuckets.has(bucketId);
  }

  /** Whether the bucket has a secondary index, which needs the old value of a written key. */
  hasIndexOf(bucketId: BucketId): boolean {
    return this.indexes?.has(bucketId) === true;
  }

  /** Whether a put in the bucket needs the key's old value. */
  needsOldValue(bucketId: BucketId): boolean {
    return this.hasIndexOf(bucketId) || this.uniqueFields.has(bucketId);
  }

  /** Returns false if the bucket was already dropped. */
  dropBucket(bucketId: BucketId): boolean {
    if (this.hasDropped(bucketId)) return false;
    this.droppedBuckets = this.droppedBuckets.with(bucketId);
    this.indexes?.removeBucket(bucketId);
    return true;
  }

  /** Adds the records that accompany every batch with changes of this shard. */
  writeShardRecordsTo(batch: EngineBatch): void {
    const record = this.outcomeRecord.take();
    if (record !== undefined) {
      batch.put(systemKey(this.shardId, SystemKind.Outcomes, record.index), record.bytes);
      this.trackOutcomeRecord(record.index, record.bytes.length);
    }
    batch.put(systemKey(this.shardId, SystemKind.Position), this.encodePosition());
    if (this.indexes?.isDirty === true) {
      batch.put(systemKey(this.shardId, SystemKind.FieldIndexes), encodeShardIndexes(this.indexes.all()));
      this.indexes.isDirty = false;
    }
    this.bucketHeads.writeTo(batch, this.shardId, this.revision);
    this.receiverState.writeTo(batch, this.shardId);
    this.transactions.writeTo(batch);
    this.onWriting?.(batch);
  }

  /** Registers an outcome record that is in the engine or being written. */
  trackOutcomeRecord(index: number, bytes: number): void {
    this.outcomeRecords.push(index);
    this.outcomeRecordBytes += bytes;
  }

  /** Whether the whole session table should be written now. */
  get isSessionTableDue(): boolean {
    const entries = this.appliedIndex - this.sessionTableIndex;
    if (entries >= sessionTableEveryEntries && entries * maxSessionTableBytesPerEntry >= this.sessionTableBytes)
      return true;
    // A large table is written less often, so that it costs less than the records that it replaces.
    return (
      this.outcomeRecordBytes + this.outcomeRecord.size >= Math.max(maxOutcomeRecordBytes, 2 * this.sessionTableBytes)
    );
  }

  /**
   * Called when the whole session table is written, which supersedes all outcome records. Discards the unwritten one,
   * and returns the indexes of the stored ones for deletion.
   */
  supersedeOutcomeRecords(tableBytes: number): readonly number[] {
    const supersededIndexes = this.outcomeRecords;
    this.outcomeRecords = [];
    this.outcomeRecordBytes = 0;
    this.outcomeRecord.clear();
    this.sessionTableBytes = tableBytes;
    this.sessionTableIndex = this.appliedIndex;
    return supersededIndexes;
  }

  encodePosition(): Buffer {
    return encodePosition(this);
  }

  decodePosition(bytes: Buffer): void {
    const record = decodePosition(this.shardId, bytes);
    this.featureLevel = record.featureLevel;
    this.appliedIndex = record.appliedIndex;
    this.appliedTerm = record.appliedTerm;
    this.revision = record.revision;
    this.timeMs = record.timeMs;
    this.sessionTimeMs = record.sessionTimeMs;
    this.configuration = record.configuration;
  }
}

/** Whether a data key, given as a string, belongs to the shard. */
export function isOfShard(name: string, { shardId, arc }: ShardIdAndArc): boolean {
  const bytes = Buffer.from(name.slice(0, 7), 'latin1');
  if (!isDataKey(bytes)) return false;
  if ((bucketOfDataKey(bytes) === systemBucketId) !== (shardId === systemShardId)) return false;
  return isOnArc(ringPositionOfDataKey(bytes), arc);
}
