/**
 * Sends every refusal of a write that its shard has not recorded. Such a refusal is about one copy of the write, but its
 * client takes it to be about the write.
 *
 * Invariants:
 * 1. A refusal has `maybeHappened` if this replica has another copy gathered, held back or in its log, or remembers
 *    that one has succeeded.
 * 2. If that copy is the same attempt and is not answered yet, the refusal is dropped.
 * 3. A redirect never waits for the disk. So only other refusals look for a request id in the engine.
 */
import {
  codeOf,
  isLoggedRead,
  isOrderRefusal,
  type OperationResult,
  OrderRefusal,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { PendingOperation } from '../groups/pending.js';
import type { Answers } from './answers.js';
import { DuplicateCheck, InheritedWrites, ownerOf } from './duplicate-writes.js';

/** Beyond this many lookups in progress, a refusal has `maybeHappened` without one. */
const maxLookups = 16_384;

type Refusal = {
  readonly pending: PendingOperation;
  readonly result: OperationResult;
  /** Whether `Answers` counts the write as in flight. */
  readonly isAccepted: boolean;
};

export type WriteRefusalsDeps = {
  readonly store: Pick<StateMachine, 'calls'>;
  readonly groups: Pick<RaftGroups, 'schedule'>;
  readonly answers: Answers;
};

/** Whether the sender is told to send the write again at once, or has given it up. */
const isRedirect = (code: number): boolean =>
  isOrderRefusal(code) || codeOf(code) === 'NOT_LEADER' || codeOf(code) === 'WRONG_SHARD';

export class WriteRefusals {
  private readonly queued = new Map<Group, Refusal[]>();
  readonly inherited = new InheritedWrites();
  private lookups = 0;

  constructor(private readonly deps: WriteRefusalsDeps) {}

  /** The caller must `flush` before the group applies anything more. */
  add(group: Group, pending: PendingOperation, result: OperationResult, isAccepted = true): void {
    const refusals = this.queued.get(group) ?? [];
    refusals.push({ pending, result, isAccepted });
    this.queued.set(group, refusals);
  }

  /** The groups must no longer hold the refused writes themselves. */
  flush(): void {
    if (this.queued.size === 0) return;
    for (const [group, refusals] of this.queued) {
      const writes = refusals.map(({ pending }) => pending);
      const duplicates = new DuplicateCheck(group, writes, this.inherited.of(group));
      for (const refusal of refusals) this.decide(group, refusal, duplicates);
    }
    this.queued.clear();
  }

  private decide({ shardId }: Group, refusal: Refusal, duplicates: DuplicateCheck): void {
    const { store, answers, groups } = this.deps;
    const { pending, result, isAccepted } = refusal;
    const { operation } = pending;
    if (duplicates.sharesResponse(pending)) {
      if (isAccepted) answers.end(pending);
    } else if (duplicates.hasCopy(pending) || store.calls.hasSucceeded(shardId, operation, ownerOf(pending))) {
      this.send(refusal, true);
    } else if (operation.clientId.length === 0 || isRedirect(result.code)) {
      this.send(refusal, false);
    } else if (this.lookups >= maxLookups) {
      this.send(refusal, true);
    } else {
      this.lookups++;
      store.calls.lookUp(shardId, operation, (mayHaveSucceeded) => {
        this.lookups--;
        this.send(refusal, mayHaveSucceeded);
        groups.schedule();
      });
    }
  }

  private send({ pending, result, isAccepted }: Refusal, maybeHappened: boolean): void {
    const { answers } = this.deps;
    result.maybeHappened ||= maybeHappened;
    // A full disk has no space for the outcome of a read, but serves the read alone.
    if (!maybeHappened && isLoggedRead(pending.operation.kind) && codeOf(result.code) === 'DISK_FULL')
      result.code = OrderRefusal.ReadTooLarge;
    if (isAccepted) answers.answer(pending, result);
    else answers.refuse(pending.replyTo, result);
  }
}
