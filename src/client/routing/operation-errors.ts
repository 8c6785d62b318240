/** Converts a node's refusals, and timeouts, into the errors that callers see. */
import { ConflictError, type ErrorCode, type Happened, RingraftError, type ShardId } from '../../base/index.js';
import { codeOf, heldLeaseWords, locksHeldWords, type OperationResult } from '../../protocol/wire/index.js';
import { asMerged, factsOf } from '../core/index.js';
import type { PendingOperation, Refusal } from './pending-operation.js';

/** The reason to retry the attempt; undefined if the response is final. */
export function refusalOf(result: OperationResult): Refusal | undefined {
  switch (codeOf(result.code)) {
    case 'NOT_LEADER':
    case 'NO_LEADER':
    case 'CLOSED':
      return 'noLeader';
    case 'BUSY':
      return result.message.startsWith(heldLeaseWords) || result.message === locksHeldWords ? undefined : 'busy';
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

/** `revision` is the key's current revision, or 0 if the key does not exist. */
export function conflictAt(revision: number, message = ''): ConflictError {
  const found = revision === 0 ? 'the key is not there' : `the key has revision ${revision}`;
  return new ConflictError(message || `the condition does not hold: ${found}`, revision);
}

/** The error for a final response. Call it after `Attempts.end` has removed the answered attempt. */
export function errorOfResult(pending: PendingOperation, result: OperationResult): RingraftError {
  const code = codeOf(result.code);
  const mayHave = pending.isWrite && (result.maybeHappened || pending.isUncertain);
  const happened = mayHave ? 'unknown' : 'no';
  // A leaderless bucket does not recognize a repeated write, so its refusal says nothing about earlier attempts.
  if (code === 'CONFLICT' && pending.isMerging) {
    const { context } = asMerged(factsOf(result));
    return new RingraftError(code, result.message, { happened, fields: context === '' ? {} : { context } });
  }
  if (code === 'CONFLICT') {
    return conflictAt(result.revision, result.message);
  }
  if (code === undefined) {
    const message = `the node answered with code ${result.code}, which this client does not know`;
    return new RingraftError('BAD_REQUEST', message, { happened: pending.isWrite ? 'unknown' : 'no' });
  }
  const earlier = mayHave && !result.maybeHappened ? ', but an earlier attempt got no response' : '';
  return new RingraftError(code, (result.message || `the node answered ${code}`) + earlier, { happened });
}

type LastKnown = { readonly code: ErrorCode; readonly why: string };

/** The errors for leaderless buckets, where any node can coordinate an operation. */
const whyNoNode: Readonly<Record<Refusal, LastKnown>> = {
  noLeader: { code: 'UNREACHABLE', why: 'the nodes asked are stopping, or their disks are full' },
  unreachable: { code: 'UNREACHABLE', why: 'nobody listens on any node' },
  busy: { code: 'BUSY', why: 'the nodes asked are overloaded' },
  noQuorum: { code: 'NO_QUORUM', why: 'too few of the nodes that hold the key can be reached' },
  wrongShard: { code: 'TIMEOUT', why: 'the nodes asked do not know the shard of the key' },
  none: { code: 'TIMEOUT', why: 'the operation never left this client' },
};

const lastKnown = (pending: PendingOperation): LastKnown => {
  if (pending.isMerging) return whyNoNode[pending.refusal];
  switch (pending.refusal) {
    case 'noLeader':
      return { code: 'NO_LEADER', why: 'the shard of the key has no leader' };
    case 'unreachable':
      return { code: 'NO_LEADER', why: 'nobody listens on any node that could lead the shard of the key' };
    case 'busy':
      return { code: 'BUSY', why: 'the leader of the key is overloaded' };
    case 'noQuorum':
      return { code: 'NO_QUORUM', why: 'the leader of the key reaches no majority' };
    case 'wrongShard':
      return { code: 'TIMEOUT', why: 'the nodes asked hold no replica of the shard of the key' };
    case 'none':
      return { code: 'TIMEOUT', why: 'the operation never left this client' };
  }
};

/** The error for a write that is too old to be resent safely (see `maxResendSpanMs`). */
export const errorOfAge = (pending: PendingOperation): RingraftError =>
  new RingraftError('TIMEOUT', 'no answer, and the shard may have forgotten by now whether it gave one', {
    happened: happenedSoFar(pending),
  });

/**
 * The error for a request on a bucket from before a rollback or a new bootstrap of the cluster. If the request has not
 * happened, callers look the bucket's name up again.
 */
export function errorOfLostHistory(happened: Happened): RingraftError {
  const what = 'the cluster was founded anew or rolled back';
  return happened === 'no'
    ? new RingraftError('NOT_FOUND', `${what}, and the bucket that the request began in is gone`, { happened })
    : new RingraftError('TIMEOUT', `${what} before the write was answered; it was not sent again`, { happened });
}

export function errorOfLostRange(pending: PendingOperation, shardId: ShardId): RingraftError {
  const message = `no replica of shard ${shardId}, which has the key, survived the recovery: see \`kvctl status\``;
  return new RingraftError('NO_LEADER', message, { happened: happenedSoFar(pending) });
}

/** The error for an operation whose deadline has passed. */
export function errorOfDeadline(pending: PendingOperation, isConnected: boolean): RingraftError {
  const { attempts } = pending;
  // A step of a longer call gets the time that is left, which is no whole number.
  const timeoutMs = Math.round(pending.timeoutMs);
  const happened = happenedSoFar(pending);
  const isAnswered = pending.isWrite ? !pending.isUncertain : pending.link === undefined || pending.refusal !== 'none';
  if (!isAnswered) {
    const where = pending.link === undefined ? '' : `, the last on node ${pending.link.id}`;
    const attemptsMade = attempts === 1 ? '1 attempt' : `${attempts} attempts`;
    return new RingraftError('TIMEOUT', `no answer within ${timeoutMs} ms (${attemptsMade}${where})`, { happened });
  }
  if (attempts === 0 && !isConnected) {
    return new RingraftError('UNREACHABLE', `not connected to NATS for ${timeoutMs} ms`, { happened });
  }
  const { code, why } = lastKnown(pending);
  const cause = code === 'BUSY' && pending.refusalMessage !== '' ? ` (${pending.refusalMessage})` : '';
  return new RingraftError(code, `${why}${cause}; gave up after ${timeoutMs} ms`, { happened });
}
