/** Converts node responses, and timeouts, into the results and errors that callers see. */
import {
  ConflictError,
  type ErrorCode,
  emptyBytes,
  type Happened,
  RingraftError,
  type ShardId,
} from '../../base/index.js';
import {
  ConsistencyLevel,
  changeWords,
  codeOf,
  decodeLeaseFacts,
  decodeMergeFacts,
  decodeVersions,
  heldLeaseWords,
  locksHeldWords,
  type MergeFacts,
  type OperationResult,
} from '../../protocol/wire/index.js';
import type { PendingOperation, Refusal } from './pending-operation.js';
import type {
  AppendResult,
  Consistency,
  ContainsResult,
  DeleteResult,
  DoneResult,
  GetResult,
  HistoryResult,
  IncrementResult,
  KeyFacts,
  LeaseResult,
  LookUpResult,
  MembersResult,
  Merged,
  OldValueResult,
  PutResult,
  Served,
} from './types.js';

export const levelOf = (consistency: Consistency | null | undefined): ConsistencyLevel => {
  switch (consistency) {
    case null:
    case undefined:
      return ConsistencyLevel.Default;
    case 'linearizable':
      return ConsistencyLevel.Linearizable;
    case 'lease':
      return ConsistencyLevel.Lease;
    case 'quorum':
      return ConsistencyLevel.Quorum;
    case 'one':
      return ConsistencyLevel.One;
    default:
      throw new RingraftError('BAD_REQUEST', `unknown consistency level: ${String(consistency)}`);
  }
};

const consistencyOf = (level: ConsistencyLevel): Consistency => {
  switch (level) {
    case ConsistencyLevel.Lease:
      return 'lease';
    case ConsistencyLevel.Quorum:
      return 'quorum';
    case ConsistencyLevel.One:
      return 'one';
    default:
      return 'linearizable';
  }
};

const nothingMerged: MergeFacts = {
  context: emptyBytes,
  values: [],
  copies: 0,
  isQuorumMissed: false,
  isOverlapping: false,
};

/** Users see a context as text. */
const asMerged = ({ context, copies, isQuorumMissed }: MergeFacts): Merged => ({
  context: context.toString('base64url'),
  copies,
  quorum: isQuorumMissed ? 'missed' : 'met',
});

/** Treats undecodable metadata as empty, because the operation has succeeded regardless. */
function factsOf({ merged }: OperationResult): MergeFacts {
  try {
    return decodeMergeFacts(merged) ?? nothingMerged;
  } catch {
    return nothingMerged;
  }
}

/** Adds the metadata of a leaderless response. For a bucket with leaders it returns `shown` unchanged. */
const withMerged = <Shown extends object>(shown: Shown, result: OperationResult): Shown & Partial<Merged> =>
  result.merged.length === 0 ? shown : { ...shown, ...asMerged(factsOf(result)) };

const toPlainServed = ({ servedLevel, maybeStale, ageMs }: OperationResult): Served => ({
  consistency: consistencyOf(servedLevel),
  maybeStale,
  ...(maybeStale && ageMs > 0 ? { stalenessMs: ageMs } : {}),
});

const toMergedServed = (result: OperationResult, facts: MergeFacts): Served & Merged => ({
  ...toPlainServed(result),
  ...asMerged(facts),
  overlap: facts.isOverlapping,
});

export const toServed = (result: OperationResult): Served =>
  result.merged.length === 0 ? toPlainServed(result) : toMergedServed(result, factsOf(result));

export const toKeyFacts = (result: OperationResult): KeyFacts | undefined =>
  result.found
    ? {
        revision: result.revision,
        ...toServed(result),
        ...(result.expiresAtMs > 0 ? { expiresAtMs: result.expiresAtMs } : {}),
      }
    : undefined;

/** Whether the result has none of the optional fields of `Served`. Such results are converted without object spreads. */
const isBare = ({ merged, maybeStale }: OperationResult): boolean => merged.length === 0 && !maybeStale;

export const toLookUpResult = (result: OperationResult): LookUpResult =>
  isBare(result)
    ? { consistency: consistencyOf(result.servedLevel), maybeStale: false, item: toGetResult(result) }
    : { ...toServed(result), item: toGetResult(result) };

/**
 * The members of a set also arrive as several values, but they are not siblings. A set's value is the list of its
 * members, so it never equals the first of them.
 */
function siblingsIn(result: OperationResult): readonly Buffer[] | undefined {
  const { values } = factsOf(result);
  return values.length > 1 && values[0]?.equals(result.value) ? values : undefined;
}

/** Throws NOT_FOUND if the requested revision is not retained. */
export const toGetResult = (result: OperationResult): GetResult | undefined => {
  if (result.found && isBare(result) && result.expiresAtMs === 0) {
    const { value, revision, servedLevel } = result;
    return { value, revision, consistency: consistencyOf(servedLevel), maybeStale: false };
  }
  const facts = toKeyFacts(result);
  if (facts === undefined) {
    if (result.message === '') return undefined;
    throw new RingraftError('NOT_FOUND', result.message, { fields: { isOfVersion: true } });
  }
  const found = { value: result.value, ...facts };
  const siblings = result.merged.length === 0 ? undefined : siblingsIn(result);
  return siblings === undefined ? found : { ...found, siblings };
};

export const toHistoryResult = (result: OperationResult): HistoryResult | undefined => {
  if (!result.found) return undefined;
  const { versions, more } = decodeVersions(result.value);
  const shown = versions.map(({ revision, kind, value, writtenAtMs, mark }) => ({
    revision,
    op: changeWords[kind],
    value,
    ...(writtenAtMs > 0 ? { writtenAtMs } : {}),
    ...(changeWords[kind] === 'del' && mark !== undefined ? { purged: true as const } : {}),
  }));
  return { versions: shown.reverse(), revision: result.revision, more, ...toServed(result) };
};

export const toMembersResult = (result: OperationResult): MembersResult => {
  const facts = factsOf(result);
  // A single value arrives in `value`, not in `values`.
  const members = facts.values.length === 0 && result.found ? [result.value] : facts.values;
  return { members, ...toMergedServed(result, facts) };
};

export const toContainsResult = (result: OperationResult): ContainsResult => ({
  found: result.found,
  ...toMergedServed(result, factsOf(result)),
});

export const toIncrementResult = (result: OperationResult): IncrementResult =>
  withMerged({ value: result.number, revision: result.revision }, result);

export const toAppendResult = ({ number, revision }: OperationResult): AppendResult => ({ bytes: number, revision });

export const toOldValueResult = ({ found, value, revision }: OperationResult): OldValueResult | undefined =>
  found ? { value, revision } : undefined;

export const toPutResult = (result: OperationResult): PutResult => withMerged({ revision: result.revision }, result);

export const toFoundResult = (result: OperationResult): DeleteResult =>
  withMerged({ found: result.found, revision: result.revision }, result);

export const toLeaseResult = ({ found, revision, value }: OperationResult): LeaseResult | undefined => {
  if (!found) return undefined;
  const { ttlMs: grantedMs, ...facts } = decodeLeaseFacts(value);
  return { revision, grantedMs, ...facts };
};

export const toDoneResult = (result: OperationResult): DoneResult => asMerged(factsOf(result));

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
