/**
 * Tracks the attempts of operations: matches responses to attempts and counts the outstanding attempts of each node.
 *
 * Invariants:
 * 1. Every attempt has its own request id, so a response belongs to exactly one attempt. A write is reported as not
 *    having happened only if each of its attempts was refused by a node or reached none.
 * 2. A link's `outstanding` is the number of attempts on that node that are not yet answered, refused or abandoned.
 */
import { assert } from '../../base/index.js';
import { RequestIdTable } from '../../protocol/calls/index.js';
import { type OperationResult, okCode } from '../../protocol/wire/index.js';
import type { NodeLink } from '../links/node-link.js';
import { type LostAttempt, OperationState, type PendingOperation } from './pending-operation.js';

/** A separate function, so that its callers allocate no closure in the common case of a single attempt. */
const lostAttemptOf = (lostAttempts: readonly LostAttempt[], requestId: number): LostAttempt | undefined =>
  lostAttempts.find((attempt) => attempt.requestId === requestId);

const attemptOf = (pending: PendingOperation, requestId: number): LostAttempt | PendingOperation =>
  (pending.lost && lostAttemptOf(pending.lost, requestId)) ?? pending;

export class OperationAttempts {
  /** The operations by the request ids of their attempts. */
  private readonly operationsByRequestId = new RequestIdTable<PendingOperation>();

  /** undefined: the operation is settled, or the id is not from this client. */
  operationOf(requestId: number): PendingOperation | undefined {
    return this.operationsByRequestId.get(requestId);
  }

  begin(pending: PendingOperation): void {
    const { operation, link, sentMs } = pending;
    assert(link !== undefined, 'an attempt must have a node');
    operation.requestId = this.operationsByRequestId.add(pending);
    if (link.outstanding === 0) link.owesSinceMs = sentMs;
    link.outstanding++;
    pending.attempts++;
    pending.state = OperationState.Sent;
  }

  linkOf(pending: PendingOperation, requestId: number): NodeLink | undefined {
    return attemptOf(pending, requestId).link;
  }

  /** Records the response time of an attempt with its node. Lost attempts count too, since they are the slowest. */
  recordResponseTime(pending: PendingOperation, { requestId, code }: OperationResult, nowMs: number): void {
    const attempt = attemptOf(pending, requestId);
    attempt.link?.queueDelay.recordResponse(pending.delayKind, (nowMs - attempt.sentMs) | 0, nowMs);
    // A leaderless operation's time includes the wait for silent replicas, which says little about the node.
    if (code === okCode && !pending.isMerging) attempt.link?.noteAnswer(attempt, nowMs);
  }

  /** Removes one attempt. Returns true if it was the operation's current attempt. */
  end(pending: PendingOperation, requestId: number): boolean {
    this.operationsByRequestId.delete(requestId);
    if (pending.state === OperationState.Sent && pending.operation.requestId === requestId) {
      (pending.link as NodeLink).outstanding--;
      pending.state = OperationState.BackingOff;
      return true;
    }
    const lostAttempt = pending.lost && lostAttemptOf(pending.lost, requestId);
    assert(lostAttempt !== undefined, 'an attempt must be the current one or a lost one');
    lostAttempt.link.outstanding--;
    const remainingAttempts = pending.lost?.toSpliced(pending.lost.indexOf(lostAttempt), 1) ?? [];
    pending.lost = remainingAttempts.length > 0 ? remainingAttempts : undefined;
    return false;
  }

  /** Records the current attempt as lost, before a retry. A late response to it is still accepted. */
  markLost(pending: PendingOperation): void {
    const lostAttempt = {
      requestId: pending.operation.requestId,
      link: pending.link as NodeLink,
      sentMs: pending.sentMs,
    };
    pending.lost = pending.lost === undefined ? [lostAttempt] : [...pending.lost, lostAttempt];
    pending.state = OperationState.BackingOff;
  }

  /** Removes the lost attempts that went to this node. */
  endLostAttempts(pending: PendingOperation, link: NodeLink): void {
    for (const attempt of pending.lost ?? []) if (attempt.link === link) this.end(pending, attempt.requestId);
  }

  /** Stops waiting for responses to the operation's outstanding attempts. */
  abandon({ state, operation, link, lost }: PendingOperation): void {
    if (state === OperationState.Sent) {
      this.operationsByRequestId.delete(operation.requestId);
      link?.abandon(1);
    }
    if (lost === undefined) return;
    for (const attempt of lost) {
      this.operationsByRequestId.delete(attempt.requestId);
      attempt.link.abandon(1);
    }
  }
}
