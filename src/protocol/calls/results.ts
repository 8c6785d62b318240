/** Converts node responses into the results that callers see. */
import { ConflictError, isRingraftError, RingraftError, userKeyOf } from '../../base/index.js';
import {
  ConsistencyLevel,
  changeNames,
  decodeLease,
  decodeLeaseDetails,
  decodeMergeMetadata,
  decodeVersions,
  emptyMergeMetadata,
  type MergeMetadata,
  type OperationResult,
  type ScanPair,
} from '../wire/index.js';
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
  ScanItem,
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

export const consistencyOf = (level: ConsistencyLevel): Consistency => {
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

/** Users see a context as text. */
export const toLeaderlessMetadata = ({ context, copies, isQuorumMissed }: MergeMetadata): Merged => ({
  context: context.toString('base64url'),
  copies,
  quorum: isQuorumMissed ? 'missed' : 'met',
});

/** Treats undecodable metadata as empty, because the operation has succeeded regardless. */
export function mergeInfoOf({ merged }: OperationResult): MergeMetadata {
  try {
    return decodeMergeMetadata(merged) ?? emptyMergeMetadata;
  } catch {
    return emptyMergeMetadata;
  }
}

/** Adds the metadata of a leaderless response. For a bucket with leaders it returns `base` unchanged. */
const withMergeInfo = <BaseResult extends object>(
  base: BaseResult,
  result: OperationResult,
): BaseResult & Partial<Merged> =>
  result.merged.length === 0 ? base : { ...base, ...toLeaderlessMetadata(mergeInfoOf(result)) };

const toPlainReadMetadata = ({ servedLevel, maybeStale, ageMs }: OperationResult): Served => ({
  consistency: consistencyOf(servedLevel),
  maybeStale,
  ...(maybeStale && ageMs > 0 ? { stalenessMs: ageMs } : {}),
});

const toLeaderlessReadMetadata = (result: OperationResult, metadata: MergeMetadata): Served & Merged => ({
  ...toPlainReadMetadata(result),
  ...toLeaderlessMetadata(metadata),
  overlap: metadata.isOverlapping,
});

export const toReadMetadata = (result: OperationResult): Served =>
  result.merged.length === 0 ? toPlainReadMetadata(result) : toLeaderlessReadMetadata(result, mergeInfoOf(result));

export const toKeyMetadata = (result: OperationResult): KeyFacts | undefined =>
  result.found
    ? {
        revision: result.revision,
        ...toReadMetadata(result),
        ...(result.expiresAtMs > 0 ? { expiresAtMs: result.expiresAtMs } : {}),
      }
    : undefined;

/** Whether the result has none of the optional fields of `Served`. Such results are converted without object spreads. */
const isPlainResult = ({ merged, maybeStale }: OperationResult): boolean => merged.length === 0 && !maybeStale;

export const toLookUpResult = (result: OperationResult): LookUpResult =>
  isPlainResult(result)
    ? { consistency: consistencyOf(result.servedLevel), maybeStale: false, item: toGetResult(result) }
    : { ...toReadMetadata(result), item: toGetResult(result) };

/**
 * The members of a set also arrive as several values, but they are not siblings. A set's value is the list of its
 * members, so it never equals the first of them.
 */
function siblingsOf(result: OperationResult): readonly Buffer[] | undefined {
  const { values } = mergeInfoOf(result);
  return values.length > 1 && values[0]?.equals(result.value) ? values : undefined;
}

/** Throws NOT_FOUND if the requested revision is not retained. */
export const toGetResult = (result: OperationResult): GetResult | undefined => {
  if (result.found && isPlainResult(result) && result.expiresAtMs === 0) {
    const { value, revision, servedLevel } = result;
    return { value, revision, consistency: consistencyOf(servedLevel), maybeStale: false };
  }
  const metadata = toKeyMetadata(result);
  if (metadata === undefined) {
    if (result.message === '') return undefined;
    throw new RingraftError('NOT_FOUND', result.message, { fields: { isOfVersion: true, missing: 'version' } });
  }
  const getResult = { value: result.value, ...metadata };
  const siblings = result.merged.length === 0 ? undefined : siblingsOf(result);
  return siblings === undefined ? getResult : { ...getResult, siblings };
};

export const toHistoryResult = (result: OperationResult): HistoryResult | undefined => {
  if (!result.found) return undefined;
  const { versions, more } = decodeVersions(result.value);
  const converted = versions.map(({ revision, kind, value, writtenAtMs, mark, afterGap }) => ({
    revision,
    op: changeNames[kind],
    value,
    ...(writtenAtMs > 0 ? { writtenAtMs } : {}),
    ...(changeNames[kind] === 'del' && mark !== undefined ? { purged: true as const } : {}),
    ...(afterGap && { afterGap }),
  }));
  return { versions: converted.reverse(), revision: result.revision, more, ...toReadMetadata(result) };
};

export const toMembersResult = (result: OperationResult): MembersResult => {
  const metadata = mergeInfoOf(result);
  // A single value arrives in `value`, not in `values`.
  const members = metadata.values.length === 0 && result.found ? [result.value] : metadata.values;
  return { members, ...toLeaderlessReadMetadata(result, metadata) };
};

export const toContainsResult = (result: OperationResult): ContainsResult => ({
  found: result.found,
  ...toLeaderlessReadMetadata(result, mergeInfoOf(result)),
});

export const toIncrementResult = (result: OperationResult): IncrementResult =>
  withMergeInfo({ value: result.number, revision: result.revision }, result);

export const toAppendResult = ({ number, revision }: OperationResult): AppendResult => ({ bytes: number, revision });

export const toOldValueResult = ({ found, value, revision }: OperationResult): OldValueResult | undefined =>
  found ? { value, revision } : undefined;

export const toPutResult = (result: OperationResult): PutResult => withMergeInfo({ revision: result.revision }, result);

export const toFoundResult = (result: OperationResult): DeleteResult =>
  withMergeInfo({ found: result.found, revision: result.revision }, result);

export const toLeaseResult = ({ found, revision, value }: OperationResult): LeaseResult | undefined => {
  if (!found) return undefined;
  const { ttlMs: grantedMs, ...metadata } = decodeLeaseDetails(value);
  return { revision, grantedMs, ...metadata };
};

export const toLeaderlessWriteResult = (result: OperationResult): DoneResult =>
  toLeaderlessMetadata(mergeInfoOf(result));

/** `revision` is the key's current revision, or 0 if the key does not exist. */
export function conflictError(revision: number, message = ''): ConflictError {
  const keyStateText = revision === 0 ? 'the key does not exist' : `the key has revision ${revision}`;
  return new ConflictError(message || `the condition does not hold: ${keyStateText}`, revision);
}

/** Whether the error says that the bucket no longer exists. */
export const isBucketGone = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_FOUND') && error.happened === 'no' && error.fields.isOfVersion !== true;

/** Copies the public fields, because a decoded pair also has internal ones. */
export function toScanItem(pair: ScanPair): ScanItem {
  const { value, revision, expiresAtMs, beside, lease, memberExpiries, valueBytes } = pair;
  const key = userKeyOf(pair.key);
  const item = expiresAtMs === 0 ? { key, value, revision } : { key, value, revision, expiresAtMs };
  if (valueBytes != null) return { ...item, valueBytes };
  if (lease != null) {
    const { name, revision: grantRevision } = decodeLease(lease);
    return { ...item, lease: { name: userKeyOf(name), revision: grantRevision } };
  }
  if (memberExpiries != null) return { ...item, memberExpiries: JSON.parse(memberExpiries) };
  return beside == null ? item : { ...item, siblings: [value, ...beside.values] };
}
