/** Converts node responses into the results that callers see. */
import { emptyBytes, isRingraftError, RingraftError, userKeyOf } from '../../base/index.js';
import {
  ConsistencyLevel,
  changeWords,
  decodeLease,
  decodeLeaseFacts,
  decodeMergeFacts,
  decodeVersions,
  type MergeFacts,
  type OperationResult,
  type ScanPair,
} from '../../protocol/wire/index.js';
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
export const asMerged = ({ context, copies, isQuorumMissed }: MergeFacts): Merged => ({
  context: context.toString('base64url'),
  copies,
  quorum: isQuorumMissed ? 'missed' : 'met',
});

/** Treats undecodable metadata as empty, because the operation has succeeded regardless. */
export function factsOf({ merged }: OperationResult): MergeFacts {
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
    throw new RingraftError('NOT_FOUND', result.message, { fields: { isOfVersion: true, missing: 'version' } });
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

/** Whether the error says that the bucket no longer exists. */
export const isGone = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_FOUND') && error.happened === 'no' && error.fields.isOfVersion !== true;

/** Copies the public fields, because a decoded pair also has internal ones. */
export function toScanItem(pair: ScanPair): ScanItem {
  const { value, revision, expiresAtMs, beside, lease, memberExpiries, valueBytes } = pair;
  const key = userKeyOf(pair.key);
  const item = expiresAtMs === 0 ? { key, value, revision } : { key, value, revision, expiresAtMs };
  if (valueBytes != null) return { ...item, valueBytes };
  if (lease != null) {
    const { name, revision: granted } = decodeLease(lease);
    return { ...item, lease: { name: userKeyOf(name), revision: granted } };
  }
  if (memberExpiries != null) return { ...item, memberExpiries: JSON.parse(memberExpiries) };
  return beside == null ? item : { ...item, siblings: [value, ...beside.values] };
}
