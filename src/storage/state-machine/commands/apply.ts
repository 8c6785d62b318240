/**
 * Applies committed entries to a shard, deterministically: the outcome depends on the log and on the state alone.
 *
 * Invariants:
 * 1. Entries of a shard are applied in order, each once.
 * 2. "Now" is the shard's log time, never the local clock.
 * 3. What a removed bucket held is asked about no more: from the command that drops it on, its other commands do nothing,
 *    on every replica alike, and its data may go whenever there is time.
 * 4. A repeated command (same client, same sequence) gets its first answer and changes nothing.
 * 5. A command on a key that a transaction has does nothing, and is not remembered: whoever leads proposes it again.
 * 6. Nor does one on a key that a split has given away. Its client asks the other half, which remembers what this one did.
 */
import { assert, supports } from '../../../base/index.js';
import {
  type Barrier,
  type Command,
  CommandKind,
  ConditionKind,
  codeNumber,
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
import { holds } from './conditions.js';
import { ofDroppedBucket, refused } from './effect.js';
import { EntryMemory } from './entry-memory.js';
import { overfills } from './full-bucket.js';
import type { KeyWriter } from './key-writer.js';
import type { LookedUp } from './prefetch.js';
import type { PreparedEntry } from './prepared-entry.js';
import { put } from './put.js';
import { bringsUnlookedFor } from './unique-guard.js';

/** The session table is written whole when this many entries came since. */
const sessionTableEveryEntries = 512;
const conflict = codeNumber('CONFLICT');
const tooLarge = codeNumber('TOO_LARGE');
const notUnique = codeNumber('NOT_UNIQUE');
const bucketFull = codeNumber('BUCKET_FULL');

export type AppliedEntry = {
  readonly entry: Entry;
  /** `outcomes[i]` belongs to `commands[i]` of the entry's batch; empty for entries that are not of type Normal. */
  readonly outcomes: readonly Outcome[];
  /** The newest that the shard had given before: what the entry changed has greater ones. */
  readonly revisionBefore: number;
};

/** See `Transactions`. */
export type StepApplier = {
  apply(asked: {
    readonly shard: ShardState;
    readonly command: Command;
    readonly step: TransactionStep;
    readonly before: (name: KeyName) => StoredValue | undefined;
    readonly memory: EntryMemory | undefined;
  }): Outcome;
};

export class Applier {
  constructor(
    private readonly pipeline: WritePipeline,
    private readonly reader: Reader,
    private readonly writer: KeyWriter,
    /** What was remembered of writes two slots of session time ago counts no more. */
    private readonly onSlotOver: (shard: ShardState) => void,
    /** The shard is as it is after an entry that wants a digest. */
    private readonly onDigest: (shard: ShardState) => void,
    /** The same of one that a backup is to have. */
    private readonly onBarrier: (shard: ShardState, barrier: Barrier) => void,
    /** Commands on several keys. */
    private readonly transactions: StepApplier,
  ) {}

  private readonly pendingOf = (shard: ShardState): PendingWrites => this.pipeline.pendingOf(shard);

  /** `lookedUp` has the old value of every key that needs one and that memory did not have, and what is remembered of repeated writes. */
  apply(shard: ShardState, prepared: readonly PreparedEntry[], lookedUp: LookedUp): readonly AppliedEntry[] {
    const applied = new Array<AppliedEntry>(prepared.length);
    for (let at = 0; at < prepared.length; at++) {
      applied[at] = this.applyEntry(shard, prepared[at] as PreparedEntry, lookedUp);
    }
    this.pipeline.touch(shard);
    return applied;
  }

  /** The caller touches the shard afterwards: that may begin a batch with the new position. */
  applyEntry(shard: ShardState, prepared: PreparedEntry, lookedUp: LookedUp): AppliedEntry {
    const { entry, sessions } = prepared;
    const revisionBefore = shard.revision;
    assert(entry.index === shard.appliedIndex + 1, () => `${entry.index} is applied after ${shard.appliedIndex}`);
    if (entry.type === EntryType.Configuration) shard.configuration = decodeConfiguration(entry.data);
    if (entry.type === EntryType.Normal) {
      shard.raiseFeatureLevel(prepared.featureLevel);
      if (prepared.failoverNumber !== undefined) this.openSpan(shard, prepared.failoverNumber);
      if (shard.lacksRemovals) this.writer.beginRemovals(shard);
      const { slot } = shard;
      shard.advanceTime(prepared.timeStampMs);
      if (shard.slot > slot && supports(shard.featureLevel, 'durableOutcomes')) this.onSlotOver(shard);
    }
    const outcomes =
      sessions.length > 0 ? this.applyOnce(shard, prepared, lookedUp) : this.applyAll(shard, prepared, lookedUp);
    shard.appliedIndex = entry.index;
    shard.appliedTerm = entry.term;
    if (entry.index - shard.sessionTableIndex >= sessionTableEveryEntries) this.writeSessions(shard);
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

  private applyAll(shard: ShardState, { commands, steps }: PreparedEntry, lookedUp: LookedUp): Outcome[] {
    return commands.map((command, at) =>
      isElsewhere(shard, command, steps?.[at])
        ? elsewhereOutcome
        : this.applyCommand(shard, command, lookedUp, steps?.[at]),
    );
  }

  /** Those of its commands that somebody may ask for again are remembered, and take effect the first time alone. */
  private applyOnce(shard: ShardState, prepared: PreparedEntry, lookedUp: LookedUp): Outcome[] {
    const { entry, commands, steps } = prepared;
    const sessions = withoutAcknowledgements(shard, prepared.sessions);
    const memory = new EntryMemory(shard, sessions, commands.length, lookedUp.records, this.pendingOf);
    const outcomes = new Array<Outcome>(commands.length);
    for (let at = 0; at < commands.length; at++) {
      const command = commands[at] as Command;
      if (isElsewhere(shard, command, steps?.[at])) {
        outcomes[at] = elsewhereOutcome;
        continue;
      }
      const remembered = memory.recall(command);
      const outcome = remembered ?? this.applyCommand(shard, command, lookedUp, steps?.[at], memory);
      outcomes[at] = outcome;
      const isFinal = outcome !== lockedOutcome && outcome !== scatteredOutcome;
      if (remembered === undefined && isFinal) memory.remember(command, outcome);
    }
    memory.finish(entry.index);
    return outcomes;
  }

  private applyCommand(
    shard: ShardState,
    command: Command,
    lookedUp: LookedUp,
    step?: TransactionStep,
    memory?: EntryMemory,
  ): Outcome {
    if (step !== undefined) {
      const before = (name: KeyName): StoredValue | undefined => this.before(name, lookedUp);
      return this.transactions.apply({ shard, command, step, before, memory });
    }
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

  /** What a key holds, whether its time is over or not. */
  private before({ bucketId, key }: KeyName, lookedUp: LookedUp): StoredValue | undefined {
    const held = lookedUp.values.get(bucketId, key);
    const known = this.reader.peek(bucketId, key, held);
    return known === undefined ? held : (known ?? undefined);
  }

  /** A command whose outcome depends on what its key held before: here alone the two are known together. */
  private applyDecided(shard: ShardState, command: Command, lookedUp: LookedUp): Outcome {
    const before = this.before(command, lookedUp);
    const current = before !== undefined && isLive(before, shard.timeMs) ? before : undefined;
    if (command.condition !== ConditionKind.None && !holds(command, current)) return refused(conflict, current);
    if (overfills(shard, command, before, current)) return refused(bucketFull, current);
    if (bringsUnlookedFor(shard, command, before, current)) return refused(notUnique, current);
    const effect = effectOf(command.kind);
    if (command.maxOldValueBytes === 0) return effect(this.writer, shard, command, before, current);
    // A copy: the answer leaves later, and memory may be written anew by then.
    const oldValue = current === undefined ? undefined : Buffer.from(valueIn(current));
    if (oldValue !== undefined && oldValue.length > command.maxOldValueBytes) return refused(tooLarge, current);
    const outcome = effect(this.writer, shard, command, before, current);
    return oldValue === undefined || outcome.code !== okCode ? outcome : { ...outcome, oldValue };
  }

  /** The whole table, in the same batch as what was applied; the records of outcomes that it covers go. */
  private writeSessions(shard: ShardState): void {
    const { shardId } = shard;
    const pending = this.pipeline.pendingOf(shard);
    pending.put(systemKey(shardId, SystemKind.SessionTable), encodeSessionRecord(shard.appliedIndex, shard.sessions));
    for (const index of shard.coverOutcomes()) pending.delete(systemKey(shardId, SystemKind.Outcomes, index));
  }
}
