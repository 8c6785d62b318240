/**
 * Serves reads whose read index has been applied, once per turn: from the cache if possible, otherwise by engine lookups.
 *
 * Invariant: the bytes copied in one turn are bounded, however many large values are requested at once. Copying a
 * hundred megabytes would block the event loop for seconds, including the heartbeats of other groups. A large value or
 * version record is therefore read only when it reaches the front of the send queue, whether it is in memory or in a
 * value file.
 */
import { type Clock, emptyBytes, momentOf, withItem } from '../../../base/index.js';
import type { Bus, LargeResponses, ResponseTurn } from '../../../protocol/transport/index.js';
import { type ConsistencyLevel, OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import type { ReadKey, ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { PendingOperation, ReadSteps } from '../groups/pending.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import type { Answers } from './answers.js';
import { largeValueBytes } from './result-outbox.js';
import {
  busyResult,
  damagedReadWords,
  elsewhereResult,
  okResult,
  readKeyOf,
  readNow,
  readResult,
  replacedResult,
} from './results.js';

export type ServableRead = {
  readonly pending: PendingOperation;
  readonly level: ConsistencyLevel;
  readonly group: Group;
};

export type LeaderReadsParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Pick<Clock, 'nowMs' | 'wallMs'>;
  readonly store: StateMachine;
  readonly largeAnswers: LargeResponses;
  readonly answers: Pick<Answers, 'unreadable'>;
  /** Receives the result of every read. `isInTurn` is as in `Answers.answer`. */
  readonly answer: (read: ServableRead, result: OperationResult, isInTurn: boolean) => void;
  readonly groups: RaftGroups;
  readonly bounds?: Pick<BucketQuotas, 'noteRead'>;
  /**
   * Whether a transaction may have committed a write to the key that is not visible here yet. If so, this function
   * takes over the read, and requeues or answers it.
   */
  readonly waitsForTransaction: (read: ServableRead) => boolean;
};

/** The target size of one batched engine lookup, based on an estimate. */
const lookUpBytes = 4 * 1024 * 1024;
/** The weight of the latest lookup in the moving average `usualBytes`. */
const newestWeight = 1 / 4;

export class LeaderReads {
  private servable: ServableRead[] = [];
  /** The estimated size of an uncached value. */
  private usualBytes = 1024;

  constructor(private readonly parts: LeaderReadsParts) {}

  add(read: ServableRead): void {
    this.servable = withItem(this.servable, read);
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
        // A request for a transaction's decision waits for no lock, because shards with locked keys may query each
        // other.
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

  private answer(read: ServableRead, value: ReadValue, isInTurn = false): void {
    const { store, answer } = this.parts;
    const { pending, level, group } = read;
    const { operation } = pending;
    if (store.places.hasLost(group.shardId, operation.key)) {
      answer(read, elsewhereResult(operation.requestId), isInTurn);
      return;
    }
    this.parts.bounds?.noteRead(group, operation, value);
    // The current applied index is reported. The value may reflect entries applied during the lookup, and the client
    // must not read an older state later.
    answer(read, readResult(operation, value, level, group.raft.appliedIndex), isInTurn);
  }

  private answerDecision(read: ServableRead): void {
    const { pending, level, group } = read;
    const { requestId, key, value } = pending.operation;
    if (this.parts.store.places.hasLost(group.shardId, key)) {
      this.parts.answer(read, elsewhereResult(requestId), false);
      return;
    }
    const decision = this.parts.store.transactionsIn(group.shardId).decisionFor(value);
    const result = okResult(requestId, 0, decision !== undefined, emptyBytes, level);
    result.number = decision?.branch ?? 0;
    this.parts.answer(read, result, false);
  }

  /**
   * Queues a large value, to be read when it can be sent. The state may be newer by then, which is valid for an
   * unanswered read.
   */
  private serveInTurn(read: ServableRead, bytes: number): void {
    const { store, clock, largeAnswers, answer } = this.parts;
    const { pending, group } = read;
    const { operation, replyTo } = pending;
    pending.steps = { ...(pending.steps as ReadSteps), foundAt: momentOf(clock.nowMs()) };
    const refuse = (): void => answer(read, busyResult(operation.requestId), true);
    const send = (turn: ResponseTurn): void => {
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

  /**
   * Looks up the keys' metadata without their values. That may take several lookups per key, and a snapshot may clear
   * the replica between them.
   */
  private lookUpHeads(reads: readonly ServableRead[]): void {
    const { store, clock, answer, groups } = this.parts;
    const installations = reads.map(({ group }) => group.installations);
    store.reader.getHeads(this.keysOf(reads), clock.wallMs(), (_, values, damaged) => {
      for (const [at, read] of reads.entries()) {
        const { pending, group } = read;
        const isWhole = group.isReadable && group.installations === installations[at];
        if (isWhole || damaged.has(at)) this.answerLookedUp(read, damaged.get(at), values[at]);
        else answer(read, replacedResult(pending.operation.requestId), false);
      }
      groups.schedule();
    });
  }

  private keysOf(reads: readonly ServableRead[]): readonly ReadKey[] {
    return reads.map(({ pending }) => readKeyOf(pending.operation, this.parts.bus.maxPayloadBytes));
  }

  private answerLookedUp(read: ServableRead, damage: Error | undefined, value: ReadValue, isInTurn = false): void {
    const { answer, answers, groups } = this.parts;
    const { pending, group } = read;
    if (damage === undefined) this.answer(read, value, isInTurn);
    else answer(read, answers.unreadable(pending.operation.requestId, group, damagedReadWords(damage)), false);
    // This response is produced outside a turn, so a turn is needed to send it.
    groups.schedule();
  }
}
