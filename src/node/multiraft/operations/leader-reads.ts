/**
 * Reads that their leader has vouched for, served once a turn: from memory at once, the rest with look-ups of the engine.
 *
 * Invariant: what one turn copies is bounded, however many large values are asked for at once. Copying a hundred megabytes would keep
 * everybody waiting for seconds, other leaders' heartbeats too. So a large value, or a large record of versions, is read when it is its
 * turn to be sent, whether memory has it or a value file.
 */
import { type Clock, emptyBytes, momentOf } from '../../../base/index.js';
import type { AnswerTurn, Bus, LargeAnswers } from '../../../protocol/transport/index.js';
import { type ConsistencyLevel, OperationKind } from '../../../protocol/wire/index.js';
import type { ReadKey, ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { PendingOperation, ReadSteps } from '../groups/pending.js';
import type { BucketBounds } from '../quotas/bucket-bounds.js';
import type { Answers } from './answers.js';
import { largeValueBytes } from './result-outbox.js';
import { busyResult, elsewhereResult, okResult, readKeyOf, readNow, readResult, replacedResult } from './results.js';

export type ServableRead = {
  readonly pending: PendingOperation;
  readonly level: ConsistencyLevel;
  readonly group: Group;
};

export type LeaderReadsParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly largeAnswers: LargeAnswers;
  readonly answers: Pick<Answers, 'answer' | 'unreadable'>;
  readonly groups: RaftGroups;
  readonly bounds?: Pick<BucketBounds, 'noteRead'>;
  /** Whether something may have been decided for its key that does not show here. If so, the read comes again, or is answered. */
  readonly waitsForTransaction: (read: ServableRead) => boolean;
};

/** Of one look-up of the engine, as far as can be foretold. */
const lookUpBytes = 4 * 1024 * 1024;
/** How much of what is foretold the last look-up replaces. */
const newestWeight = 1 / 4;

export class LeaderReads {
  private servable: ServableRead[] = [];
  /** What a value that memory does not have takes. */
  private usualBytes = 1024;

  constructor(private readonly parts: LeaderReadsParts) {}

  add(read: ServableRead): void {
    this.servable.push(read);
  }

  serve(): void {
    if (this.servable.length === 0) return;
    const { store, clock, waitsForTransaction } = this.parts;
    const reads = this.servable;
    this.servable = [];
    const wallMs = clock.wallMs();
    const missed: ServableRead[] = [];
    const missedHeads: ServableRead[] = [];
    for (const read of reads) {
      const { operation } = read.pending;
      if (operation.kind === OperationKind.Decision) {
        // It waits for no lock: those whose keys are locked may ask each other.
        this.answerDecision(read);
        continue;
      }
      if (waitsForTransaction(read)) continue;
      const hit = readNow(store, operation, wallMs, largeValueBytes);
      if (typeof hit === 'number') this.serveInTurn(read, hit);
      else if (hit !== undefined) this.answer(read, hit.value);
      else (operation.kind === OperationKind.Exists ? missedHeads : missed).push(read);
    }
    if (missed.length > 0) this.lookUp(missed);
    if (missedHeads.length > 0) this.lookUpHeads(missedHeads);
  }

  private answer({ pending, level, group }: ServableRead, value: ReadValue, isInTurn = false): void {
    const { store, answers } = this.parts;
    const { operation } = pending;
    if (store.places.hasLost(group.shardId, operation.key)) {
      answers.answer(pending, elsewhereResult(operation.requestId), isInTurn);
      return;
    }
    this.parts.bounds?.noteRead(group, operation, value);
    // As of now: the value may show what was applied while it was fetched, and its reader must not go back behind that.
    answers.answer(pending, readResult(operation, value, level, group.raft.appliedIndex), isInTurn);
  }

  private answerDecision({ pending, level, group }: ServableRead): void {
    const { requestId, key, value } = pending.operation;
    if (this.parts.store.places.hasLost(group.shardId, key)) {
      this.parts.answers.answer(pending, elsewhereResult(requestId));
      return;
    }
    const decision = this.parts.store.transactionsIn(group.shardId).decisionFor(value);
    const result = okResult(requestId, 0, decision !== undefined, emptyBytes, level);
    result.number = decision?.branch ?? 0;
    this.parts.answers.answer(pending, result);
  }

  /** The state may be a later one by then, which any read may see that is still unanswered. */
  private serveInTurn(read: ServableRead, bytes: number): void {
    const { store, clock, largeAnswers, answers } = this.parts;
    const { pending, group } = read;
    const { operation, replyTo } = pending;
    pending.steps = { ...(pending.steps as ReadSteps), foundAt: momentOf(clock.nowMs()) };
    const refuse = (): void => answers.answer(pending, busyResult(operation.requestId), true);
    const send = (turn: AnswerTurn): void => {
      const hit = group.isReadable ? readNow(store, operation, clock.wallMs(), undefined) : undefined;
      if (typeof hit === 'object') this.answer(read, hit.value, true);
      else if (group.isReadable) this.lookUpInTurn(read, turn.hold());
      else refuse();
    };
    largeAnswers.add(replyTo, { bytes, heldBytes: 0, send, refuse });
  }

  private lookUp(reads: readonly ServableRead[]): void {
    const { store, clock } = this.parts;
    const count = Math.max(1, Math.floor(lookUpBytes / this.usualBytes));
    const now = reads.slice(0, count);
    const large = new Map<number, number>();
    const onFound: Parameters<StateMachine['getMany']>[2] = (_, values, damaged) => {
      let bytes = 0;
      now.forEach((read, at) => {
        const largeBytes = large.get(at);
        bytes += values[at]?.value.length ?? 0;
        if (largeBytes === undefined) this.answerLookedUp(read, damaged.get(at), values[at]);
        else this.serveInTurn(read, largeBytes);
      });
      this.usualBytes += (bytes / now.length - this.usualBytes) * newestWeight;
      if (reads.length > count) this.lookUp(reads.slice(count));
    };
    const onSkipped = (at: number, bytes: number): void => void large.set(at, bytes);
    store.getMany(this.keysOf(now), clock.wallMs(), onFound, { maxBytes: largeValueBytes, onSkipped });
  }

  private lookUpInTurn(read: ServableRead, onSent: () => void): void {
    const { store, clock } = this.parts;
    store.getMany(this.keysOf([read]), clock.wallMs(), (damage, [value]) => {
      this.answerLookedUp(read, damage, value, true);
      onSent();
    });
  }

  /** A head may take several look-ups, and a snapshot may clear the replica between them. */
  private lookUpHeads(reads: readonly ServableRead[]): void {
    const { store, clock, answers, groups } = this.parts;
    const installations = reads.map(({ group }) => group.installations);
    store.reader.getHeads(this.keysOf(reads), clock.wallMs(), (_, values, damaged) => {
      for (const [at, read] of reads.entries()) {
        const { pending, group } = read;
        const isWhole = group.isReadable && group.installations === installations[at];
        if (isWhole || damaged.has(at)) this.answerLookedUp(read, damaged.get(at), values[at]);
        else answers.answer(pending, replacedResult(pending.operation.requestId));
      }
      groups.schedule();
    });
  }

  private keysOf(reads: readonly ServableRead[]): readonly ReadKey[] {
    return reads.map(({ pending }) => readKeyOf(pending.operation, this.parts.bus.maxPayloadBytes));
  }

  private answerLookedUp(read: ServableRead, damage: Error | undefined, value: ReadValue, isInTurn = false): void {
    const { answers, groups } = this.parts;
    const { pending, group } = read;
    if (damage === undefined) this.answer(read, value, isInTurn);
    else answers.answer(pending, answers.unreadable(pending.operation.requestId, group, damage.message));
    // This answer is made outside a turn.
    groups.schedule();
  }
}
