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
  errorCodeOf,
  hasRequestRecord,
  isLoggedRead,
  isOrderRefusal,
  type OperationResult,
  OrderRefusal,
} from '../../../../protocol/wire/index.js';
import type { StateMachine } from '../../../../storage/state-machine/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import type { OperationResponder } from '../operation-responder.js';
import { DuplicateCheck, PreviousLeaderWrites, sequenceOwnerOf } from './duplicate-writes.js';

/** Beyond this many lookups in progress, a refusal has `maybeHappened` without one. */
const maxInflightLookups = 16_384;

type QueuedRefusal = {
  readonly pendingOp: PendingNodeOperation;
  readonly result: OperationResult;
  /** Whether `OperationResponder` counts the write as in flight. */
  readonly isCountedInflight: boolean;
};

export type WriteRefusalsDeps = {
  readonly store: Pick<StateMachine, 'isKnownToHaveSucceeded' | 'lookUpRequestOutcome'>;
  readonly groups: Pick<RaftGroups, 'scheduleTurn'>;
  readonly responder: OperationResponder;
};

/** Whether the sender is told to send the write again at once, or has given it up. */
const isRedirect = (code: number): boolean =>
  isOrderRefusal(code) || errorCodeOf(code) === 'NOT_LEADER' || errorCodeOf(code) === 'WRONG_SHARD';

export class WriteRefusals {
  private readonly refusalsByGroup = new Map<RaftGroup, QueuedRefusal[]>();
  readonly inheritedWrites = new PreviousLeaderWrites();
  private inflightLookups = 0;

  constructor(private readonly deps: WriteRefusalsDeps) {}

  /** The caller must `flush` before the group applies anything more. */
  add(group: RaftGroup, pendingOp: PendingNodeOperation, result: OperationResult, isCountedInflight = true): void {
    const refusals = this.refusalsByGroup.get(group) ?? [];
    refusals.push({ pendingOp, result, isCountedInflight });
    this.refusalsByGroup.set(group, refusals);
  }

  /** The groups must no longer hold the refused writes themselves. */
  flush(): void {
    if (this.refusalsByGroup.size === 0) return;
    for (const [group, refusals] of this.refusalsByGroup) {
      const writes = refusals.map(({ pendingOp }) => pendingOp);
      const duplicateCheck = new DuplicateCheck(group, writes, this.inheritedWrites.identitiesOf(group));
      for (const refusal of refusals) this.resolveRefusal(group, refusal, duplicateCheck);
    }
    this.refusalsByGroup.clear();
  }

  private resolveRefusal({ shardId }: RaftGroup, refusal: QueuedRefusal, duplicateCheck: DuplicateCheck): void {
    const { store, responder, groups } = this.deps;
    const { pendingOp, result, isCountedInflight } = refusal;
    const { operation } = pendingOp;
    if (duplicateCheck.sharesResponse(pendingOp)) {
      if (isCountedInflight) responder.endInflight(pendingOp);
    } else if (
      duplicateCheck.hasDuplicate(pendingOp) ||
      store.isKnownToHaveSucceeded(shardId, operation, sequenceOwnerOf(pendingOp))
    ) {
      this.send(refusal, true);
    } else if (!hasRequestRecord(operation) || isRedirect(result.code)) {
      this.send(refusal, false);
    } else if (this.inflightLookups >= maxInflightLookups) {
      this.send(refusal, true);
    } else {
      this.inflightLookups++;
      store.lookUpRequestOutcome(shardId, operation, (mayHaveSucceeded) => {
        this.inflightLookups--;
        this.send(refusal, mayHaveSucceeded);
        groups.scheduleTurn();
      });
    }
  }

  private send({ pendingOp, result, isCountedInflight }: QueuedRefusal, maybeHappened: boolean): void {
    const { responder } = this.deps;
    result.maybeHappened ||= maybeHappened;
    // A full disk has no space for the outcome of a read, but serves the read alone.
    if (!maybeHappened && isLoggedRead(pendingOp.operation.kind) && errorCodeOf(result.code) === 'DISK_FULL')
      result.code = OrderRefusal.ReadTooLarge;
    if (isCountedInflight) responder.respond(pendingOp, result);
    else responder.refuse(pendingOp.replyTo, result);
  }
}
