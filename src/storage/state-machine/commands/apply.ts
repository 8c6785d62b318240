/**
 * Applies committed log entries to a shard deterministically: the outcome depends only on the log and the state.
 *
 * Invariants:
 * 1. A shard's entries are applied in order, each exactly once.
 * 2. "Now" is the shard's log time, never the local clock.
 * 3. Once a command has dropped a bucket, other commands on that bucket do nothing, on every replica alike. So its data
 *    is never read again, and can be deleted in the background.
 * 4. A repeated command (same client, same sequence number) gets its first outcome and changes nothing.
 * 5. A command on a key that a transaction has locked does nothing and is not remembered. The leader proposes it again.
 * 6. A command on a key that a split has moved away does nothing and is not remembered either. The client retries at
 *    the child, which has inherited this shard's remembered outcomes.
 * 7. A command that is refused for its stamp or its call order does nothing and is not remembered, so its request id
 *    stays unused. A remembered outcome takes precedence over such a refusal.
 */
import { assert } from '../../../base/index.js';
import {
  type Barrier,
  CommandKind,
  ConditionKind,
  codeNumber,
  decodeStamp,
  type KeyName,
  type LogCommand,
  okCode,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { decodeConfiguration, EntryType, type RaftEntry } from '../../../raft/index.js';
import { followsRule } from '../formats/entry-rules.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import { lockedOutcome, type Outcome, wrongShardOutcome } from '../sessions/outcome.js';
import { encodeSessionRecord } from '../sessions/sessions.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ValueReader } from '../values/value-reader.js';
import { belongsToOtherShard, spansShardsOutcome, withoutAcknowledgements } from './after-split.js';
import { definitionOf, effectOf, needsOldValue } from './command-kinds.js';
import { comparedRevision, conditionHolds } from './conditions.js';
import { droppedBucketOutcome, refusedOutcome } from './effect.js';
import { writePage } from './effects/key-page.js';
import { loggedRead } from './effects/logged-read.js';
import { put } from './effects/put.js';
import { EntryDeduplicator } from './entry-deduplicator.js';
import { CallOrderChecker, writerIdOf } from './entry-order.js';
import type { Prefetched } from './prefetch.js';
import type { PreparedEntry } from './prepared-entry.js';
import { exceedsQuota } from './quota-guard.js';
import { addsUncheckedUniqueValue } from './unique-guard.js';
import type { KeyWriter } from './writers/key-writer.js';

const conflictCode = codeNumber('CONFLICT');
const tooLargeCode = codeNumber('TOO_LARGE');
const notUniqueCode = codeNumber('NOT_UNIQUE');
const bucketFullCode = codeNumber('BUCKET_FULL');
const fenceRaisedOutcome: Outcome = { code: okCode, revision: 0, found: true };
const fenceRefusedOutcome = refusedOutcome(codeNumber('BUSY'), undefined);

const isKeyFence = ({ kind }: LogCommand): boolean => kind === CommandKind.FenceKey;

export type AppliedEntry = {
  readonly entry: RaftEntry;
  /** `outcomes[i]` belongs to `commands[i]` of the entry's batch; empty for entries that are not of type Normal. */
  readonly outcomes: readonly Outcome[];
  /** The shard's revision before the entry. The entry's changes have higher revisions. */
  readonly revisionBefore: number;
};

/** See `TransactionParticipant`. */
export type StepApplier = {
  apply(request: {
    readonly shard: ShardState;
    readonly command: LogCommand;
    readonly step: TransactionStep;
    readonly previousValueOf: (name: KeyName) => StoredValue | undefined;
    readonly deduplicator: EntryDeduplicator | undefined;
  }): Outcome;
};

/** With the time of its version in an ordered bucket, a caller knows what a read directly after its write would find. */
function withWriteTime(shard: ShardState, { kind, key, callSequence }: LogCommand, outcome: Outcome): Outcome {
  if (callSequence === undefined || outcome.code !== okCode || !layoutOf(key).hasWriteTimes) return outcome;
  return definitionOf(kind).reportsWriteTime ? { ...outcome, number: shard.timeMs } : outcome;
}

export class Applier {
  readonly counters = { keyFencesEvicted: 0 };

  constructor(
    private readonly pipeline: WritePipeline,
    private readonly reader: ValueReader,
    private readonly writer: KeyWriter,
    /** Called when a slot of session time ends, which expires the outcomes remembered two slots ago. */
    private readonly onSessionSlotEnded: (shard: ShardState) => void,
    /** Called right after an entry that requests a digest. */
    private readonly onDigest: (shard: ShardState) => void,
    /** Called right after a backup's barrier entry. */
    private readonly onBarrier: (shard: ShardState, barrier: Barrier) => void,
    /** Applies transaction steps. */
    private readonly transactionApplier: StepApplier,
  ) {}

  private readonly pendingWritesOf = (shard: ShardState): PendingWrites => this.pipeline.pendingWritesOf(shard);

  /**
   * `prefetched` must hold the old values and the remembered outcomes that the entries need and that are not in memory.
   */
  apply(shard: ShardState, prepared: readonly PreparedEntry[], prefetched: Prefetched): readonly AppliedEntry[] {
    const applied = new Array<AppliedEntry>(prepared.length);
    for (let i = 0; i < prepared.length; i++) {
      applied[i] = this.applyEntry(shard, prepared[i] as PreparedEntry, prefetched);
    }
    this.pipeline.markDirty(shard);
    return applied;
  }

  /** The caller must call `pipeline.markDirty` afterwards, which may start a batch with the new applied position. */
  applyEntry(shard: ShardState, prepared: PreparedEntry, prefetched: Prefetched): AppliedEntry {
    const { entry, sessions } = prepared;
    const revisionBefore = shard.revision;
    assert(
      entry.index === shard.appliedIndex + 1,
      () => `entry ${entry.index} is applied out of order, after ${shard.appliedIndex}`,
    );
    assert(!shard.isApplyHalted, 'a shard that could not read an old value must apply nothing more');
    if (entry.type === EntryType.Configuration) shard.configuration = decodeConfiguration(entry.data);
    shard.raiseFeatureLevel(prepared.featureLevel);
    shard.isEntryPartlyApplied = true;
    if (entry.type === EntryType.Normal) {
      if (prepared.failoverNumber !== undefined) this.openFailoverSpan(shard, prepared.failoverNumber);
      if (shard.needsRemovalRecords) this.writer.records.beginRemovalRecords(shard);
      const { sessionSlot } = shard;
      shard.advanceTime(prepared.timeStampMs);
      if (shard.sessionSlot > sessionSlot && followsRule(shard.featureLevel, 'durableOutcomes'))
        this.onSessionSlotEnded(shard);
      if (shard.sessionSlot > sessionSlot) shard.keyFences.expire(shard.sessionTimeMs, this.pendingWritesOf(shard));
    }
    const outcomes =
      sessions.length > 0 || prepared.commands.some(isKeyFence)
        ? this.applyDeduplicated(shard, prepared, prefetched)
        : this.applyWithoutDeduplication(shard, prepared, prefetched);
    assert(shard.revision >= revisionBefore, "a shard's revision must not decrease");
    shard.appliedIndex = entry.index;
    shard.appliedTerm = entry.term;
    shard.isEntryPartlyApplied = false;
    if (shard.isSessionTableDue) this.writeSessionTable(shard);
    if (shard.isDigestRequested) {
      shard.isDigestRequested = false;
      this.onDigest(shard);
    }
    if (shard.barrier !== undefined) {
      const { barrier } = shard;
      shard.barrier = undefined;
      this.onBarrier(shard, barrier);
    }
    return { entry, outcomes, revisionBefore };
  }

  private openFailoverSpan(shard: ShardState, failoverNumber: number): void {
    shard.failoverLog = shard.failoverLog.withNewSpan(failoverNumber, shard.revision);
    this.pipeline.pendingWritesOf(shard).put(systemKey(shard.shardId, SystemKind.FailoverLog), shard.failoverLog.bytes);
  }

  private applyWithoutDeduplication(
    shard: ShardState,
    { commands, steps }: PreparedEntry,
    prefetched: Prefetched,
  ): Outcome[] {
    return commands.map((command, i) =>
      belongsToOtherShard(shard, command, steps?.[i])
        ? wrongShardOutcome
        : this.applyCommand(shard, command, prefetched, steps?.[i]),
    );
  }

  /**
   * Applies an entry with deduplication: a command that may be retried takes effect only the first time, and its
   * outcome is remembered.
   */
  private applyDeduplicated(shard: ShardState, prepared: PreparedEntry, prefetched: Prefetched): Outcome[] {
    const { entry, commands, steps } = prepared;
    const sessions = withoutAcknowledgements(shard, prepared.sessions);
    const deduplicator = new EntryDeduplicator(
      shard,
      sessions,
      commands.length,
      prefetched.records,
      this.pendingWritesOf,
    );
    const outcomes = new Array<Outcome>(commands.length);
    const entryOrder = new CallOrderChecker(shard, prepared, outcomes);
    for (let i = 0; i < commands.length; i++) {
      const command = commands[i] as LogCommand;
      if (belongsToOtherShard(shard, command, steps?.[i])) {
        outcomes[i] = wrongShardOutcome;
        continue;
      }
      const stamp = command.stamp && decodeStamp(command.stamp);
      if (stamp !== undefined && command.kind === CommandKind.Fence) {
        outcomes[i] = shard.receiverState.fence(stamp, shard.arc, shard.timeMs);
        continue;
      }
      if (isKeyFence(command)) {
        outcomes[i] = this.raiseFence(shard, command, writerIdOf(command, prepared));
        continue;
      }
      const stampRefusal = stamp && shard.receiverState.checkStamp(stamp);
      const orderRefusal = entryOrder.callOrderRefusal(i);
      const priorOutcome =
        deduplicator.recallOutcome(command) ??
        stampRefusal ??
        (orderRefusal && (deduplicator.recallDecision(command, steps?.[i]) ?? orderRefusal));
      const outcome =
        priorOutcome ??
        withWriteTime(shard, command, this.applyCommand(shard, command, prefetched, steps?.[i], deduplicator));
      outcomes[i] = outcome;
      if (command.kind === CommandKind.Get) entryOrder.recordRead(outcome);
      const isFinal = outcome !== lockedOutcome && outcome !== spansShardsOutcome;
      if (priorOutcome === undefined && isFinal) deduplicator.rememberOutcome(command, outcome);
      // A write that lacks a uniqueness check comes again as a transaction, and its successors must wait for that.
      if (stamp !== undefined && isFinal)
        shard.receiverState.recordStamp(
          stamp,
          stampRefusal === undefined && outcome.code !== notUniqueCode,
          shard.timeMs,
        );
    }
    deduplicator.finish(entry.index);
    return outcomes;
  }

  private raiseFence(shard: ShardState, command: LogCommand, writerId: number): Outcome {
    const { bucketId, callSequence = 0 } = command;
    if (!shard.keyFences.canFenceWriter(bucketId, writerId)) return fenceRefusedOutcome;
    const hasEvicted = shard.keyFences.raise(
      command,
      writerId,
      callSequence,
      shard.sessionTimeMs,
      this.pendingWritesOf(shard),
    );
    if (hasEvicted) this.counters.keyFencesEvicted++;
    return fenceRaisedOutcome;
  }

  private applyCommand(
    shard: ShardState,
    command: LogCommand,
    prefetched: Prefetched,
    step?: TransactionStep,
    deduplicator?: EntryDeduplicator,
  ): Outcome {
    if (step !== undefined) {
      const previousValueOf = this.previousValueLookup(prefetched);
      return this.transactionApplier.apply({ shard, command, step, previousValueOf, deduplicator });
    }
    const { isPage, hasKey, outlivesBucket } = definitionOf(command.kind);
    if (isPage) return this.applyPage(shard, command, prefetched);
    if (shard.transactions.hasLocks && hasKey && shard.transactions.lockOf(command) !== undefined) {
      return lockedOutcome;
    }
    if (shard.hasDropped(command.bucketId) && !outlivesBucket) return droppedBucketOutcome;
    const isPut = command.kind === CommandKind.Put;
    if (needsOldValue(command) || (isPut && shard.needsOldValue(command.bucketId))) {
      return this.applyWithOldValue(shard, command, prefetched);
    }
    return (isPut ? put : effectOf(command.kind))(this.writer, shard, command);
  }

  /** A separate method, so that `applyCommand` allocates no closure context for a plain write. */
  private previousValueLookup(prefetched: Prefetched): (name: KeyName) => StoredValue | undefined {
    return (name) => this.previousValueOf(name, prefetched);
  }

  private applyPage(shard: ShardState, command: LogCommand, prefetched: Prefetched): Outcome {
    const { bucketId } = command;
    if (shard.hasDropped(bucketId)) return droppedBucketOutcome;
    return writePage(this.writer, shard, command, (key) => this.previousValueOf({ bucketId, key }, prefetched));
  }

  /** The key's stored value, even if it has expired. */
  private previousValueOf({ bucketId, key }: KeyName, prefetched: Prefetched): StoredValue | undefined {
    const prefetchedValue = prefetched.values.get(bucketId, key);
    const cachedValue = this.reader.peek(bucketId, key, prefetchedValue);
    return cachedValue === undefined ? prefetchedValue : (cachedValue ?? undefined);
  }

  /** Applies a command whose outcome depends on the key's old value. Only at apply time are the two known together. */
  private applyWithOldValue(shard: ShardState, command: LogCommand, prefetched: Prefetched): Outcome {
    const previous = this.previousValueOf(command, prefetched);
    const current = previous !== undefined && isLive(previous, shard.timeMs) ? previous : undefined;
    if (definitionOf(command.kind).isRead) return loggedRead(command, current);
    if (command.condition !== ConditionKind.None) {
      const revision = comparedRevision(command, previous, current, shard.timeMs);
      if (!conditionHolds(command, current, revision))
        return { code: conflictCode, revision, found: current !== undefined };
    }
    if (exceedsQuota(shard, command, previous, current)) return refusedOutcome(bucketFullCode, current);
    if (addsUncheckedUniqueValue(shard, command, previous, current)) return refusedOutcome(notUniqueCode, current);
    const effect = effectOf(command.kind);
    if (command.maxOldValueBytes === 0) return effect(this.writer, shard, command, previous, current);
    // Copied, because the response is sent later, and the memory may be overwritten by then.
    const oldValue = current === undefined ? undefined : Buffer.from(valueIn(current));
    if (oldValue !== undefined && oldValue.length > command.maxOldValueBytes)
      return refusedOutcome(tooLargeCode, current);
    const outcome = effect(this.writer, shard, command, previous, current);
    return oldValue === undefined || outcome.code !== okCode ? outcome : { ...outcome, oldValue };
  }

  /**
   * Writes the whole session table in the same batch as the applied changes, and deletes the outcome records that it
   * covers.
   */
  private writeSessionTable(shard: ShardState): void {
    const { shardId } = shard;
    const pendingWrites = this.pipeline.pendingWritesOf(shard);
    const sessionTable = encodeSessionRecord(shard.appliedIndex, shard.sessions);
    pendingWrites.put(systemKey(shardId, SystemKind.SessionTable), sessionTable);
    for (const index of shard.supersedeOutcomeRecords(sessionTable.length))
      pendingWrites.delete(systemKey(shardId, SystemKind.Outcomes, index));
  }
}
