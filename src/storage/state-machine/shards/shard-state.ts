/** What the state machine keeps in memory of one shard, beside the data themselves. */
import {
  assert,
  type BucketId,
  type Clock,
  firstFeatureLevel,
  IdRanges,
  newestFeatureLevel,
  type ShardId,
  supports,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Barrier, FailoverLog } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { defaultRemovalLimits, RemovalTally } from '../changes/removal-tally.js';
import { encodeShardIndexes, type ShardIndexes } from '../indexes/shard-indexes.js';
import { UniqueFields } from '../indexes/unique-fields.js';
import { LeaseTable } from '../leases/lease-table.js';
import {
  type Arc,
  bucketOfDataKey,
  isDataKey,
  isOnArc,
  ringOfDataKey,
  type ShardPlace,
  SystemKind,
  systemKey,
} from '../records/keys.js';
import { OutcomeRecord } from '../sessions/outcome-record.js';
import { type SessionLimits, SessionTable } from '../sessions/sessions.js';
import type { BucketTally } from './bucket-tally.js';
import type { PendingWrites } from './pending-writes.js';
import { decodePosition, encodePosition, type KeptArc } from './shard-records.js';
import { TransactionTable } from './transaction-table.js';

/** A stamp that is behind by more than this is believed: whoever was ahead had a wrong clock. */
const maxSkewMs = 60_000;
/** What one entry adds to session time, at most, whatever its stamp says. */
const maxSessionStepMs = 10_000;

/** Where a shard's state machine stands. */
export type ShardPosition = {
  readonly shardId: ShardId;
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly configuration: Configuration;
  /** An installation was interrupted and cannot be finished: the state here is not to be used. */
  readonly needsSnapshot: boolean;
  /** Removed buckets: the shard holds nothing of them, or soon nothing. */
  readonly droppedBuckets: IdRanges<BucketId>;
  /** Absent: no split has cut it. */
  readonly keptArc?: Arc;
};

const emptyConfiguration: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };

/** Where a shard lies on the ring whose state does not say so. */
export type ArcOf = (shardId: ShardId) => Arc;

export class ShardState {
  appliedIndex = 0;
  appliedTerm = 0;
  configuration: Configuration = emptyConfiguration;
  /**
   * Whose rules apply the next entry: the greatest that an entry has named. A leader that has not heard of the newest map yet
   * must not bring back rules that know nothing of what was written since.
   */
  featureLevel = firstFeatureLevel;
  /** The newest revision given; one a mutation, never used twice. */
  revision = 0;
  /** Under which leadership each revision was given. */
  failoverLog = FailoverLog.initial;
  /** See `ChangeHead`. A state that is replaced begins anew: memory knows nothing of how it came to be. */
  lastChange = 0;
  /** Every removal after this revision has left its record. */
  removalsFrom = Number.POSITIVE_INFINITY;
  readonly removals: RemovalTally;
  /**
   * Log time: "now" for every decision of the state machine. It follows the stamps of the entries, and stands still where
   * one is behind: leaders' clocks differ a little. Where it is far behind, a clock had been wrong, and time goes back:
   * standing still for hours, it would end times to live that have just begun.
   */
  timeMs = 0;
  /** By how much log time is ahead of the stamp of the entry that is applied. */
  aheadMs = 0;
  /**
   * What sessions age by: never falls, and runs no faster than `maxSessionStepMs` an entry. A leader's clock that jumps
   * ahead must not make the shard forget what it answered, or a retry would take effect twice.
   */
  sessionTimeMs = 0;
  sessions: SessionTable;
  /** The session table in the engine covers the log up to here. */
  sessionTableIndex = 0;
  /** What the entries since the last batch did to the sessions. */
  readonly outcomes = new OutcomeRecord();
  /** The records of outcomes that are in the engine, or in a batch under write, by the index in their keys. */
  private outcomeRecords: number[] = [];
  needsSnapshot = false;
  /** As of the log; undefined: no split has cut it. */
  keptArc: KeptArc | undefined;
  /** Resolves when the entry that splits it is applied, or given up. */
  splitting: Promise<void> | undefined;
  /** Buckets that were removed, as of the log: commands on them do nothing any more. Replaced, never changed. */
  droppedBuckets = new IdRanges<BucketId>();
  /** Of its buckets; undefined: no bucket has had one since the shard was opened. */
  indexes: ShardIndexes | undefined;
  uniqueFields = new UniqueFields();
  /** Of its buckets that have a bound; undefined: none has. Derived here, and decides nothing. */
  tallies: Map<BucketId, BucketTally> | undefined;
  /** At which backups had it. Replaced, never changed. */
  cuts = new RememberedCuts();
  /** Its state is being loaded, or going to be replaced or removed: nobody else writes anything of it. */
  isLeaving = false;
  leases: LeaseTable;
  readonly transactions = new TransactionTable();
  /** Work of one apply that waits for old values; the next ones queue behind it. */
  readonly queue: (() => void)[] = [];
  /** Told of every batch that has mutations of the shard: what it puts there is of the same moment. */
  onWriting: ((batch: EngineBatch) => void) | undefined;
  /** What it applied that is not on its way to the engine yet. The pipeline's. */
  pending: PendingWrites | undefined;
  /** What is on its way to the engine, which does not show it yet, the oldest first. The pipeline's. */
  readonly writing: PendingWrites[] = [];
  isApplying = false;
  /** An entry wants a digest of the state after it (`Digests`). */
  wantsDigest = false;
  /** An entry wants a copy of the state after it (`Checkpoints`). */
  barrier: Barrier | undefined;
  /** The next entry needs a value that the engine cannot give. */
  isStuck = false;

  constructor(
    readonly shardId: ShardId,
    private readonly arcOf: ArcOf,
    private readonly limits: SessionLimits,
    removalLimits = defaultRemovalLimits,
  ) {
    this.removals = new RemovalTally(removalLimits);
    this.sessions = new SessionTable(limits);
    this.leases = new LeaseTable(shardId);
  }

  /** Work that takes a while goes on with the arc it began with. */
  get arc(): Arc {
    return this.keptArc ?? this.arcOf(this.shardId);
  }

  /** Whether a split has given the key to another shard. */
  hasLost(key: Buffer): boolean {
    return this.keptArc !== undefined && !isOnArc(ringHash(key), this.keptArc);
  }

  /** For so long, at least, what was answered is remembered. */
  get rememberedMs(): number {
    return this.limits.idleMs;
  }

  /** Slots of session time, by which writes are remembered on disk (`write-memory.ts`). */
  get slot(): number {
    return Math.floor(this.sessionTimeMs / this.limits.idleMs);
  }

  /** A record that the engine does not show yet, by its key as a map key. */
  recall(name: string): Buffer | undefined {
    let found = this.pending?.recall(name);
    for (let at = this.writing.length - 1; found === undefined && at >= 0; at--) found = this.writing[at]?.recall(name);
    return found;
  }

  get position(): ShardPosition {
    const { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot, droppedBuckets } = this;
    const position = { shardId, appliedIndex, appliedTerm, configuration, needsSnapshot, droppedBuckets };
    return this.keptArc === undefined ? position : { ...position, keptArc: this.keptArc };
  }

  /** Whether values get a checksum: the first release would take it for a part of them. */
  get hasChecksums(): boolean {
    return supports(this.featureLevel, 'valueChecksums');
  }

  /** Removals are to leave records from now on. */
  get lacksRemovals(): boolean {
    return this.removalsFrom === Number.POSITIVE_INFINITY && supports(this.featureLevel, 'removalRecords');
  }

  /** An entry that names this level is going to be applied. */
  raiseFeatureLevel(named: number): void {
    assert(
      named <= newestFeatureLevel,
      () => `an entry of feature level ${named}; this version speaks ${newestFeatureLevel}`,
    );
    if (named > this.featureLevel) this.featureLevel = named;
  }

  /** An entry with this time stamp is going to be applied. */
  advanceTime(stampMs: number): void {
    const before = this.timeMs;
    this.timeMs = stampMs < before - maxSkewMs ? stampMs : Math.max(before, stampMs);
    this.aheadMs = this.timeMs - stampMs;
    this.sessionTimeMs += Math.min(Math.max(0, this.timeMs - before), maxSessionStepMs);
  }

  /** Resolves once no entry is on its way. */
  async untilApplied(clock: Pick<Clock, 'defer'>): Promise<void> {
    while (this.isApplying) await (this.splitting ?? new Promise<void>((resolve) => clock.defer(resolve)));
  }

  giveUpApplying(): void {
    this.isStuck = true;
    this.isApplying = false;
    this.queue.length = 0;
  }

  /** When a time to live is over that began at the stamp of the entry: it is counted from log time. 0: never. */
  expiryOf(expiresAtMs: number): number {
    return expiresAtMs > 0 ? expiresAtMs + this.aheadMs : 0;
  }

  /** How long a time to live is that began at the stamp of the entry. */
  ttlOf(expiresAtMs: number): number {
    return expiresAtMs + this.aheadMs - this.timeMs;
  }

  hasDropped(bucketId: BucketId): boolean {
    return this.droppedBuckets.size > 0 && this.droppedBuckets.has(bucketId);
  }

  /** Whether it matters for an index what a key of the bucket held before. */
  hasIndexOf(bucketId: BucketId): boolean {
    return this.indexes?.has(bucketId) === true;
  }

  /** Whether a put in the bucket has to know what its key held. */
  needsBefore(bucketId: BucketId): boolean {
    return this.hasIndexOf(bucketId) || this.uniqueFields.has(bucketId);
  }

  /** False: it had done so. */
  drop(bucketId: BucketId): boolean {
    if (this.hasDropped(bucketId)) return false;
    this.droppedBuckets = this.droppedBuckets.with(bucketId);
    this.indexes?.removeBucket(bucketId);
    return true;
  }

  /** What goes with every batch that has mutations of the shard. */
  writeTo(batch: EngineBatch): void {
    const record = this.outcomes.take();
    if (record !== undefined) {
      batch.put(systemKey(this.shardId, SystemKind.Outcomes, record.index), record.bytes);
      this.outcomeRecords.push(record.index);
    }
    batch.put(systemKey(this.shardId, SystemKind.Position), this.encodePosition());
    if (this.indexes?.isChanged === true) {
      batch.put(systemKey(this.shardId, SystemKind.FieldIndexes), encodeShardIndexes(this.indexes.all()));
      this.indexes.isChanged = false;
    }
    this.transactions.writeTo(batch);
    this.onWriting?.(batch);
  }

  /** The engine has a record of outcomes. */
  noteOutcomeRecord(index: number): void {
    this.outcomeRecords.push(index);
  }

  /** The session table of now is going to be written: what it covers need not be, and what was may go. Gives their indexes. */
  coverOutcomes(): readonly number[] {
    const covered = this.outcomeRecords;
    this.outcomeRecords = [];
    this.outcomes.clear();
    this.sessionTableIndex = this.appliedIndex;
    return covered;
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

/** Whether a data key, as a map key, belongs to the shard. */
export function isOfShard(name: string, { shardId, arc }: ShardPlace): boolean {
  const bytes = Buffer.from(name.slice(0, 7), 'latin1');
  if (!isDataKey(bytes)) return false;
  if ((bucketOfDataKey(bytes) === systemBucketId) !== (shardId === systemShardId)) return false;
  return isOnArc(ringOfDataKey(bytes), arc);
}
