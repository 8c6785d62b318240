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
 *    the other half, which has inherited this shard's remembered outcomes.
 * 7. A command that is refused for its stamp or its call order does nothing and is not remembered, so its request id
 *    stays unused. A remembered outcome takes precedence over such a refusal.
 */
import { assert, isOrderedKey, supports } from '../../../base/index.js';
import {
  type Barrier,
  type Command,
  CommandKind,
  ConditionKind,
  codeNumber,
  decodeStamp,
  type KeyName,
  okCode,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { decodeConfiguration, type Entry, EntryType } from '../../../raft/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import { elsewhereOutcome, lockedOutcome, type Outcome } from '../sessions/outcome.js';
import { encodeSessionRecord } from '../sessions/sessions.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import { isElsewhere, scatteredOutcome, withoutAcknowledgements } from './after-split.js';
import { effectOf, hasKey, needsOldValue, outlivesBucket } from './command-kinds.js';
import { comparedRevision, holds } from './conditions.js';
import { ofDroppedBucket, refused } from './effect.js';
import { EntryDeduplicator } from './entry-deduplicator.js';
import { EntryOrder, writerOf } from './entry-order.js';
import { overfills } from './full-bucket.js';
import { isPage, writePage } from './key-page.js';
import type { KeyWriter } from './key-writer.js';
import { isReadCommand, loggedRead } from './logged-read.js';
import type { Prefetched } from './prefetch.js';
import type { PreparedEntry } from './prepared-entry.js';
import { put } from './put.js';
import { addsUncheckedValue } from './unique-guard.js';

const conflict = codeNumber('CONFLICT');
const tooLarge = codeNumber('TOO_LARGE');
const notUnique = codeNumber('NOT_UNIQUE');
const bucketFull = codeNumber('BUCKET_FULL');
const fenceRaised: Outcome = { code: okCode, revision: 0, found: true };
const fenceRefused = refused(codeNumber('BUSY'), undefined);

const isKeyFence = ({ kind }: Command): boolean => kind === CommandKind.FenceKey;

export type AppliedEntry = {
  readonly entry: Entry;
  /** `outcomes[i]` belongs to `commands[i]` of the entry's batch; empty for entries that are not of type Normal. */
  readonly outcomes: readonly Outcome[];
  /** The shard's revision before the entry. The entry's changes have higher revisions. */
  readonly revisionBefore: number;
};

/** See `TransactionParticipant`. */
export type StepApplier = {
  apply(asked: {
    readonly shard: ShardState;
    readonly command: Command;
    readonly step: TransactionStep;
    readonly before: (name: KeyName) => StoredValue | undefined;
    readonly memory: EntryDeduplicator | undefined;
  }): Outcome;
};

/** With the time of its version in an ordered bucket, a caller knows what a read directly after its write would find. */
function withWriteTime(shard: ShardState, { kind, key, callSequence }: Command, outcome: Outcome): Outcome {
  if (callSequence === undefined || outcome.code !== okCode || !isOrderedKey(key)) return outcome;
  return kind === CommandKind.Put || kind === CommandKind.Delete ? { ...outcome, number: shard.timeMs } : outcome;
}

export class Applier {
  readonly counters = { keyFencesEvicted: 0 };

  constructor(
    private readonly pipeline: WritePipeline,
    private readonly reader: Reader,
    private readonly writer: KeyWriter,
    /** Called when a slot of session time ends, which expires the outcomes remembered two slots ago. */
    private readonly onSlotOver: (shard: ShardState) => void,
    /** Called right after an entry that requests a digest. */
    private readonly onDigest: (shard: ShardState) => void,
    /** Called right after a backup's barrier entry. */
    private readonly onBarrier: (shard: ShardState, barrier: Barrier) => void,
    /** Applies transaction steps. */
    private readonly transactions: StepApplier,
  ) {}

  private readonly pendingOf = (shard: ShardState): PendingWrites => this.pipeline.pendingOf(shard);

  /**
   * `lookedUp` must hold the old values and the remembered outcomes that the entries need and that are not in memory.
   */
  apply(shard: ShardState, prepared: readonly PreparedEntry[], lookedUp: Prefetched): readonly AppliedEntry[] {
    const applied = new Array<AppliedEntry>(prepared.length);
    for (let at = 0; at < prepared.length; at++) {
      applied[at] = this.applyEntry(shard, prepared[at] as PreparedEntry, lookedUp);
    }
    this.pipeline.touch(shard);
    return applied;
  }

  /** The caller must call `pipeline.touch` afterwards, which may start a batch with the new applied position. */
  applyEntry(shard: ShardState, prepared: PreparedEntry, lookedUp: Prefetched): AppliedEntry {
    const { entry, sessions } = prepared;
    const revisionBefore = shard.revision;
    assert(
      entry.index === shard.appliedIndex + 1,
      () => `entry ${entry.index} is applied out of order, after ${shard.appliedIndex}`,
    );
    if (entry.type === EntryType.Configuration) shard.configuration = decodeConfiguration(entry.data);
    if (entry.type === EntryType.Normal) {
      shard.raiseFeatureLevel(prepared.featureLevel);
      if (prepared.failoverNumber !== undefined) this.openSpan(shard, prepared.failoverNumber);
      if (shard.lacksRemovals) this.writer.beginRemovals(shard);
      const { slot } = shard;
      shard.advanceTime(prepared.timeStampMs);
      if (shard.slot > slot && supports(shard.featureLevel, 'durableOutcomes')) this.onSlotOver(shard);
      if (shard.slot > slot) shard.fences.expire(shard.sessionTimeMs, this.pendingOf(shard));
    }
    const outcomes =
      sessions.length > 0 || prepared.commands.some(isKeyFence)
        ? this.applyOnce(shard, prepared, lookedUp)
        : this.applyAll(shard, prepared, lookedUp);
    shard.appliedIndex = entry.index;
    shard.appliedTerm = entry.term;
    if (shard.isSessionTableDue) this.writeSessions(shard);
    if (shard.wantsDigest) {
      shard.wantsDigest = false;
      this.onDigest(shard);
    }
    if (shard.barrier !== undefined) {
      const { barrier } = shard;
      shard.barrier = undefined;
      this.onBarrier(shard, barrier);
    }
    return { entry, outcomes, revisionBefore };
  }

  private openSpan(shard: ShardState, number: number): void {
    shard.failoverLog = shard.failoverLog.opened(number, shard.revision);
    this.pipeline.pendingOf(shard).put(systemKey(shard.shardId, SystemKind.FailoverLog), shard.failoverLog.bytes);
  }

  private applyAll(shard: ShardState, { commands, steps }: PreparedEntry, lookedUp: Prefetched): Outcome[] {
    return commands.map((command, at) =>
      isElsewhere(shard, command, steps?.[at])
        ? elsewhereOutcome
        : this.applyCommand(shard, command, lookedUp, steps?.[at]),
    );
  }

  /**
   * Applies an entry with deduplication: a command that may be retried takes effect only the first time, and its
   * outcome is remembered.
   */
  private applyOnce(shard: ShardState, prepared: PreparedEntry, lookedUp: Prefetched): Outcome[] {
    const { entry, commands, steps } = prepared;
    const sessions = withoutAcknowledgements(shard, prepared.sessions);
    const memory = new EntryDeduplicator(shard, sessions, commands.length, lookedUp.records, this.pendingOf);
    const outcomes = new Array<Outcome>(commands.length);
    const order = new EntryOrder(shard, prepared, outcomes);
    for (let at = 0; at < commands.length; at++) {
      const command = commands[at] as Command;
      if (isElsewhere(shard, command, steps?.[at])) {
        outcomes[at] = elsewhereOutcome;
        continue;
      }
      const stamp = command.stamp && decodeStamp(command.stamp);
      if (stamp !== undefined && command.kind === CommandKind.Fence) {
        outcomes[at] = shard.receiver.fence(stamp, shard.arc, shard.timeMs);
        continue;
      }
      if (isKeyFence(command)) {
        outcomes[at] = this.raiseFence(shard, command, writerOf(command, prepared));
        continue;
      }
      const refusal = stamp && shard.receiver.refusalOf(stamp);
      const disorder = order.refusalOf(at);
      const decided =
        memory.recall(command) ?? refusal ?? (disorder && (memory.recallDecision(command, steps?.[at]) ?? disorder));
      const outcome =
        decided ?? withWriteTime(shard, command, this.applyCommand(shard, command, lookedUp, steps?.[at], memory));
      outcomes[at] = outcome;
      if (command.kind === CommandKind.Get) order.noteRead(outcome);
      const isFinal = outcome !== lockedOutcome && outcome !== scatteredOutcome;
      if (decided === undefined && isFinal) memory.remember(command, outcome);
      // A write that lacks a uniqueness check comes again as a transaction, and its successors must wait for that.
      if (stamp !== undefined && isFinal)
        shard.receiver.pass(stamp, refusal === undefined && outcome.code !== notUnique, shard.timeMs);
    }
    memory.finish(entry.index);
    return outcomes;
  }

  private raiseFence(shard: ShardState, command: Command, writer: number): Outcome {
    const { bucketId, callSequence = 0 } = command;
    if (!shard.fences.admits(bucketId, writer)) return fenceRefused;
    const hasEvicted = shard.fences.raise(command, writer, callSequence, shard.sessionTimeMs, this.pendingOf(shard));
    if (hasEvicted) this.counters.keyFencesEvicted++;
    return fenceRaised;
  }

  private applyCommand(
    shard: ShardState,
    command: Command,
    lookedUp: Prefetched,
    step?: TransactionStep,
    memory?: EntryDeduplicator,
  ): Outcome {
    if (step !== undefined) {
      const before = (name: KeyName): StoredValue | undefined => this.before(name, lookedUp);
      return this.transactions.apply({ shard, command, step, before, memory });
    }
    if (isPage(command.kind)) return this.applyPage(shard, command, lookedUp);
    if (shard.transactions.hasLocks && hasKey(command) && shard.transactions.lockOf(command) !== undefined) {
      return lockedOutcome;
    }
    if (shard.hasDropped(command.bucketId) && !outlivesBucket(command)) return ofDroppedBucket;
    const isPut = command.kind === CommandKind.Put;
    if (needsOldValue(command) || (isPut && shard.needsBefore(command.bucketId))) {
      return this.applyDecided(shard, command, lookedUp);
    }
    return (isPut ? put : effectOf(command.kind))(this.writer, shard, command);
  }

  private applyPage(shard: ShardState, command: Command, lookedUp: Prefetched): Outcome {
    const { bucketId } = command;
    if (shard.hasDropped(bucketId)) return ofDroppedBucket;
    return writePage(this.writer, shard, command, (key) => this.before({ bucketId, key }, lookedUp));
  }

  /** The key's stored value, even if it has expired. */
  private before({ bucketId, key }: KeyName, lookedUp: Prefetched): StoredValue | undefined {
    const held = lookedUp.values.get(bucketId, key);
    const known = this.reader.peek(bucketId, key, held);
    return known === undefined ? held : (known ?? undefined);
  }

  /** Applies a command whose outcome depends on the key's old value. Only at apply time are the two known together. */
  private applyDecided(shard: ShardState, command: Command, lookedUp: Prefetched): Outcome {
    const before = this.before(command, lookedUp);
    const current = before !== undefined && isLive(before, shard.timeMs) ? before : undefined;
    if (isReadCommand(command)) return loggedRead(command, current);
    if (command.condition !== ConditionKind.None) {
      const revision = comparedRevision(command, before, current, shard.timeMs);
      if (!holds(command, current, revision)) return { code: conflict, revision, found: current !== undefined };
    }
    if (overfills(shard, command, before, current)) return refused(bucketFull, current);
    if (addsUncheckedValue(shard, command, before, current)) return refused(notUnique, current);
    const effect = effectOf(command.kind);
    if (command.maxOldValueBytes === 0) return effect(this.writer, shard, command, before, current);
    // Copied, because the response is sent later, and the memory may be overwritten by then.
    const oldValue = current === undefined ? undefined : Buffer.from(valueIn(current));
    if (oldValue !== undefined && oldValue.length > command.maxOldValueBytes) return refused(tooLarge, current);
    const outcome = effect(this.writer, shard, command, before, current);
    return oldValue === undefined || outcome.code !== okCode ? outcome : { ...outcome, oldValue };
  }

  /**
   * Writes the whole session table in the same batch as the applied changes, and deletes the outcome records that it
   * covers.
   */
  private writeSessions(shard: ShardState): void {
    const { shardId } = shard;
    const pending = this.pipeline.pendingOf(shard);
    const table = encodeSessionRecord(shard.appliedIndex, shard.sessions);
    pending.put(systemKey(shardId, SystemKind.SessionTable), table);
    for (const index of shard.coverOutcomes(table.length))
      pending.delete(systemKey(shardId, SystemKind.Outcomes, index));
  }
}
