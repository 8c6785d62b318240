/** Converts a node's refusals, and timeouts, into the errors that callers see. */
import {
  type ErrorCode,
  type Happened,
  isRingraftError,
  RingraftError,
  type ShardId,
  withoutOutcomeClaim,
} from '../../base/index.js';
import { conflictError, mergeInfoOf, toLeaderlessMetadata } from '../../protocol/calls/index.js';
import { errorCodeOf, type OperationResult, OrderRefusal, RefusalReason } from '../../protocol/wire/index.js';
import type { PendingOperation, Refusal } from './pending-operation.js';

/** Whether a BUSY response will not change within a call's timeout. */
const isPersistentBusy = ({ reason }: OperationResult): boolean =>
  reason === RefusalReason.LeaseHeld || reason === RefusalReason.LocksHeld;

/** Whether the shard refused the operation because its predecessor was not decided. */
export const isOutOfOrder = (error: unknown): error is RingraftError =>
  isRingraftError(error) && error.fields.isOutOfOrder === true;

/** The reason to retry the attempt; undefined if the response is final. */
export function retryReasonOf(result: OperationResult): Refusal | undefined {
  if (result.code === OrderRefusal.ReadTooLarge) return 'busy';
  switch (errorCodeOf(result.code)) {
    case 'NOT_LEADER':
    case 'NO_LEADER':
    case 'CLOSED':
      return 'noLeader';
    case 'BUSY':
      return isPersistentBusy(result) ? undefined : 'busy';
    case 'NO_QUORUM':
    case 'TIMEOUT':
      return 'noQuorum';
    case 'WRONG_SHARD':
      return 'wrongShard';
    default:
      return undefined;
  }
}

/** Whether the write may have taken effect in any of its attempts. */
export const happenedSoFar = (pending: PendingOperation): Happened =>
  pending.isWrite && pending.isUncertain ? 'unknown' : 'no';

/** The error for a final response. Call it after `OperationAttempts.end` has removed the answered attempt. */
export function errorOfResult(pending: PendingOperation, result: OperationResult): RingraftError {
  const code = errorCodeOf(result.code);
  const mayHaveHappened = pending.isWrite && (result.maybeHappened || pending.isUncertain);
  const happened = mayHaveHappened ? 'unknown' : 'no';
  // A leaderless bucket does not recognize a repeated write, so its refusal says nothing about earlier attempts.
  if (code === 'CONFLICT' && pending.isMerging) {
    const { context } = toLeaderlessMetadata(mergeInfoOf(result));
    return new RingraftError(code, result.message, { happened, fields: context === '' ? {} : { context } });
  }
  if (code === 'CONFLICT') {
    return conflictError(result.revision, result.message);
  }
  if (result.code === OrderRefusal.OutOfOrder) {
    return new RingraftError('BUSY', 'an earlier call on the key is still in progress; retry when it has finished', {
      happened,
      fields: { isOutOfOrder: true },
    });
  }
  if (result.code === OrderRefusal.Fenced) {
    // Another node may have forwarded a copy of the call before the fence was set.
    return new RingraftError(
      'TIMEOUT',
      'the call timed out and was superseded by a later call on its key; repeat it only if it should come after that call',
      {
        happened: pending.isWrite ? 'unknown' : 'no',
      },
    );
  }
  // Another node has forwarded the first copy.
  if (code === 'SESSION_EXPIRED' && pending.operation.ackedBelow && pending.isWrite)
    return new RingraftError(code, result.message, { happened: 'unknown' });
  if (code === undefined) {
    const message = `the node responded with the unknown code ${result.code}; upgrade the client`;
    return new RingraftError('BAD_REQUEST', message, { happened: pending.isWrite ? 'unknown' : 'no' });
  }
  const reason = result.message || `the node responded with ${code}`;
  if (!mayHaveHappened || result.maybeHappened) return new RingraftError(code, reason, { happened });
  const refusal = withoutOutcomeClaim(reason);
  return new RingraftError(code, `an earlier attempt got no response, and the retry was refused: ${refusal}`, {
    happened,
  });
}

/** The error at the deadline, by the last refusal. */
type DeadlineCauses = Readonly<Record<Refusal, { readonly code: ErrorCode; readonly reason: string }>>;

/** The errors for leaderless buckets, where any node can coordinate an operation. */
export const leaderlessDeadlineCauses: DeadlineCauses = {
  noLeader: { code: 'UNREACHABLE', reason: 'the contacted nodes are stopping, or their disks are full' },
  unreachable: { code: 'UNREACHABLE', reason: 'no node can be reached over NATS' },
  busy: { code: 'BUSY', reason: 'the contacted nodes are overloaded' },
  noQuorum: { code: 'NO_QUORUM', reason: 'too few of the nodes that hold the key can be reached' },
  wrongShard: { code: 'TIMEOUT', reason: 'the contacted nodes do not know the shard of the key' },
  none: { code: 'TIMEOUT', reason: 'the operation was still queued in the client' },
};

export const raftDeadlineCauses: DeadlineCauses = {
  noLeader: { code: 'NO_LEADER', reason: 'the shard of the key has no leader' },
  unreachable: { code: 'NO_LEADER', reason: 'no node with a replica of the key is running and connected to NATS' },
  busy: { code: 'BUSY', reason: 'the leader of the key is overloaded' },
  noQuorum: { code: 'NO_QUORUM', reason: 'the leader of the key cannot reach a majority of its replicas' },
  wrongShard: { code: 'TIMEOUT', reason: 'the contacted nodes hold no replica of the shard of the key' },
  none: leaderlessDeadlineCauses.none,
};

/** The error for a write that is too old to be resent safely (see `maxResendSpanMs`). */
export const tooOldToRetryError = (pending: PendingOperation): RingraftError =>
  new RingraftError(
    'TIMEOUT',
    'the write got no response, and is now too old to be retried safely; read the key before you write it again',
    {
      happened: happenedSoFar(pending),
    },
  );

/**
 * The error for a request on a bucket from before a rollback or a new bootstrap of the cluster. If the request has not
 * happened, callers look the bucket's name up again.
 */
export function lostHistoryError(happened: Happened): RingraftError {
  const cause = 'the cluster was recreated or rolled back';
  return happened === 'no'
    ? new RingraftError('NOT_FOUND', `${cause}, and the bucket of this request no longer exists`, { happened })
    : new RingraftError(
        'TIMEOUT',
        `${cause} before the write got a response; the write was not retried. Read the key before you write it again`,
        { happened },
      );
}

export function lostRangeError(pending: PendingOperation, shardId: ShardId): RingraftError {
  const message = `no replica of shard ${shardId}, which has the key, survived the recovery: see \`kvctl status\``;
  return new RingraftError('NO_LEADER', message, { happened: happenedSoFar(pending) });
}

/** The error for an operation whose deadline has passed. */
export function deadlineExceededError(
  pending: PendingOperation,
  isConnected: boolean,
  causes: DeadlineCauses,
): RingraftError {
  const { attempts } = pending;
  // A step of a longer call gets the time that is left, which is no whole number.
  const timeoutMs = Math.round(pending.timeoutMs);
  const happened = happenedSoFar(pending);
  const isAnswered = pending.isWrite ? !pending.isUncertain : pending.link === undefined || pending.refusal !== 'none';
  if (!isAnswered) {
    const lastNodeText = pending.link === undefined ? '' : `, the last on node ${pending.link.id}`;
    const attemptsText = attempts === 1 ? '1 attempt' : `${attempts} attempts`;
    return new RingraftError('TIMEOUT', `no response within ${timeoutMs} ms (${attemptsText}${lastNodeText})`, {
      happened,
    });
  }
  if (attempts === 0 && !isConnected) {
    return new RingraftError('UNREACHABLE', `not connected to NATS for ${timeoutMs} ms`, { happened });
  }
  if (pending.refusal === 'none' && pending.chain !== undefined) {
    return new RingraftError('TIMEOUT', `the call waited ${timeoutMs} ms for an earlier call on its key`, { happened });
  }
  const { code, reason } = causes[pending.refusal];
  const cause = code === 'BUSY' && pending.refusalMessage !== '' ? ` (${pending.refusalMessage})` : '';
  return new RingraftError(code, `${reason}${cause}; gave up after ${timeoutMs} ms`, { happened });
}
