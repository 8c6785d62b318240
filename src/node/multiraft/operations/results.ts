/** Builds operation results in their wire form. They are plain mutable objects of one shape, for the hot path. */
import { type ErrorCode, emptyBytes } from '../../../base/index.js';
import {
  blankResult,
  ConditionKind,
  ConsistencyLevel,
  codeNumber,
  errorCodeOf,
  locksSuspendedMessage,
  missingVersionMessage,
  type Operation,
  OperationKind,
  type OperationResult,
  RefusalReason,
  refusalMessage,
} from '../../../protocol/wire/index.js';
import type { PointReadResult } from '../../../storage/state-machine/index.js';

/** A successful result (`code` 0). */
export function okResult(
  requestId: number,
  revision: number,
  found: boolean,
  value: Buffer = emptyBytes,
  servedLevel: ConsistencyLevel = ConsistencyLevel.Default,
): OperationResult {
  const result = blankResult();
  result.requestId = requestId;
  result.revision = revision;
  result.found = found;
  result.value = value;
  result.servedLevel = servedLevel;
  return result;
}

/** The message for a read of one revision that found nothing. */
const noVersionMessage = ({ kind, condition, expectedRevision }: Operation): string =>
  kind === OperationKind.History && condition === ConditionKind.Revision
    ? `${missingVersionMessage} ${expectedRevision} is kept for this key`
    : '';

/** The result of a single-key read that found `value`. */
export function readResult(
  operation: Operation,
  value: PointReadResult,
  servedLevel: ConsistencyLevel,
  appliedIndex: number,
): OperationResult {
  const { requestId, kind } = operation;
  const bytes = kind === OperationKind.Exists ? undefined : value?.value;
  const result = okResult(requestId, value?.revision ?? 0, value !== undefined, bytes, servedLevel);
  result.expiresAtMs = value?.expiresAtMs ?? 0;
  result.appliedIndex = appliedIndex;
  if (value === undefined) result.message = noVersionMessage(operation);
  return result;
}

export const errorResult = (
  requestId: number,
  code: ErrorCode,
  message: string,
  options: { readonly maybeHappened?: boolean; readonly leaderHint?: string; readonly revision?: number } = {},
): OperationResult => ({
  requestId,
  code: codeNumber(code),
  value: emptyBytes,
  revision: options.revision ?? 0,
  found: false,
  maybeHappened: options.maybeHappened ?? false,
  servedLevel: ConsistencyLevel.Default,
  maybeStale: false,
  leaderHint: options.leaderHint ?? '',
  message,
  number: 0,
  expiresAtMs: 0,
  appliedIndex: 0,
  ageMs: 0,
  replica: null,
  shownIndex: 0,
  merged: emptyBytes,
});

/**
 * The refusal of a large value that could not be queued. If it answers a write, the write has happened and its response
 * is stored.
 */
export const sendQueueFullResult = (requestId: number, maybeHappened = false): OperationResult =>
  errorResult(requestId, 'BUSY', 'this node has too many responses waiting to be sent; retry later', { maybeHappened });

export const locksSuspendedResult = (requestId: number): OperationResult => ({
  ...errorResult(requestId, 'BUSY', locksSuspendedMessage),
  reason: RefusalReason.LocksHeld,
});

/** The message for a client whose read has met damaged data. */
export const damagedReadMessage = (error: Error): string =>
  `${error.message}; retry later, and if this recurs, start the other nodes or repair this one`;

export const stateReplacedResult = (requestId: number): OperationResult =>
  errorResult(requestId, 'BUSY', 'the replica was replaced or found damaged during the read; retry');

export const reusedIdMessage =
  'nothing was written: the request id was used for another kind of write on this key; give each write an id of its own';
export const reusedSequenceMessage =
  'nothing was written: the session has used this sequence for another key or operation; give each write a sequence of its own';

const readsTooLargeMessage =
  'the values that the transaction reads do not fit into one message, so nothing was changed; read fewer keys';

/** The message for a refusal by the state machine, where the error code alone does not explain it. */
export const messageOfOutcome = (code: number, { maxOldValueBytes, kind, lease, value }: Operation): string => {
  if (errorCodeOf(code) === 'WRONG_SHARD') return splitMessage;
  if (kind === OperationKind.FenceKey)
    return 'too many clients have recently abandoned timed-out writes in this bucket; retry later';
  if (kind === OperationKind.Transaction) return errorCodeOf(code) === 'TOO_LARGE' ? readsTooLargeMessage : '';
  switch (errorCodeOf(code)) {
    case 'SESSION_EXPIRED':
      return 'the session no longer has the outcome of this sequence; read the key before you write it again';
    case 'LEASE_OVER':
      return 'nothing was written: the lease has ended or was never granted';
    case 'BUCKET_FULL':
      return `nothing was written: ${refusalMessage(code)}`;
    case 'CONFLICT':
      return kind === OperationKind.GrantLease ? 'a lease with this name already exists' : '';
    case 'TOO_LARGE':
      if (kind === OperationKind.Refuse) return value.toString();
      if (kind === OperationKind.GrantLease)
        return 'the shard of this hash tag has reached its limit of leases; revoke some, or use another tag';
      if (lease !== undefined)
        return 'the shard has reached its limit of keys attached to leases; delete some, or use another hash tag';
      if (maxOldValueBytes === 0) break;
      return `nothing was changed: the value exceeds the ${maxOldValueBytes} bytes that the response can return; use get and then del`;
  }
  return refusalMessage(code) ?? '';
};

/** `code` is an `OrderRefusal`. */
export function orderRefusalResult(requestId: number, code: number): OperationResult {
  const result = okResult(requestId, 0, false);
  result.code = code;
  return result;
}

const splitMessage = 'the shard was split, and the key is now in another shard; retry with the current cluster map';

export const keyMovedResult = (requestId: number): OperationResult =>
  errorResult(requestId, 'WRONG_SHARD', splitMessage);
