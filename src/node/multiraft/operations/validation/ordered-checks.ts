/** Validates what is particular to ordered buckets: the prefix of their keys, and the operations that only they have. */
import { type BucketId, hasBucketPrefix, isRingraftError, orderedPrefixBytes } from '../../../../base/index.js';
import {
  ConditionKind,
  changeNames,
  copiedRangeBytes,
  decodeCopiedRange,
  decodeRestoredKey,
  decodeRevisionSkip,
  enforcesUniqueness,
  isCopyOperation,
  KeyChange,
  type MapBucket,
  Mark,
  maxVersions,
  type Operation,
  OperationKind,
  revisionBytes,
  StepKind,
  type TransactionStep,
  type Version,
} from '../../../../protocol/wire/index.js';

/** Leaves space for the revisions that follow, since 48 bits are stored. */
const maxRevision = 2 ** 47;

/** Why the stored key, or the start of a scan, cannot be in the bucket. */
export function validateKeyPrefix(bucket: MapBucket, key: Buffer): string | undefined {
  if (hasBucketPrefix(bucket, key)) return undefined;
  if (bucket.ringTag === undefined) return 'a key cannot begin with the bytes 7b ff fe fd fc, which are reserved';
  return `bucket ${bucket.name} is ordered, and the key lacks the prefix of its stored keys`;
}

export const validateBucketKey = (bucket: MapBucket, key: Buffer): string | undefined =>
  validateKeyPrefix(bucket, key) ??
  (bucket.ringTag !== undefined && key.length === orderedPrefixBytes ? 'the key is empty' : undefined);

const isWellFormedVersion = ({
  revision,
  writtenAtMs,
  kind,
  mark = Mark.Plain,
  value,
  isCreate,
  ownTtlMs = 0,
}: Version): boolean =>
  revision > 0 &&
  Math.max(revision, writtenAtMs) < maxRevision &&
  kind in changeNames &&
  (!isCreate || kind === KeyChange.Put) &&
  ownTtlMs <= (mark === Mark.Transient ? maxRevision : 0) &&
  (kind === KeyChange.Put ? mark === Mark.Plain : mark <= Mark.Hidden && value.length === 0);

/** Checks the versions that a restore or a replay brings, newest first. */
function validateVersions({
  kind,
  value,
  expectedRevision,
}: Pick<Operation, 'kind' | 'value' | 'expectedRevision'>): string | undefined {
  if (expectedRevision >= maxRevision) return 'a revision must be below 2^47';
  if (kind === OperationKind.Restore && value.length === 0) return undefined;
  const skipToRevision = kind === OperationKind.Replay ? decodeRevisionSkip(value) : undefined;
  if (skipToRevision !== undefined)
    return skipToRevision > expectedRevision && skipToRevision < maxRevision
      ? undefined
      : 'invalid copy of versions: a skip must lead to a higher revision below 2^47';
  let versions: readonly Version[] = [];
  try {
    if (value.length > 6) ({ versions } = decodeRestoredKey(value));
  } catch (error) {
    if (!isRingraftError(error)) throw error;
  }
  const isDescending = versions.every(({ revision }, index) => revision > (versions[index + 1]?.revision ?? 0));
  if (versions.length === 0 || !isDescending || !versions.every(isWellFormedVersion))
    return 'the versions of the key are malformed';
  const isNextVersion = versions.length === 1 && (versions[0] as Version).revision > expectedRevision;
  return kind === OperationKind.Restore || isNextVersion
    ? undefined
    : 'invalid copy of versions: it must have one version, above the expected revision';
}

export function validateOrderedOperation(operation: Operation, bucket: MapBucket): string | undefined {
  const { kind, key, value, condition } = operation;
  if (bucket.ringTag === undefined) {
    const needsOrderedBucket =
      kind === OperationKind.Trim || kind === OperationKind.Replay || condition === ConditionKind.LastRevision;
    return needsOrderedBucket
      ? `this operation requires an ordered bucket, and ${bucket.name} is not ordered`
      : validateKeyPrefix(bucket, key);
  }
  const validationError = validateBucketKey(bucket, key);
  if (validationError !== undefined) return validationError;
  if (kind === OperationKind.Replay && bucket.indexes?.some(enforcesUniqueness) === true)
    return `bucket ${bucket.name} has a unique index, so versions cannot be copied into it; drop the index, and create it again afterwards`;
  if (kind === OperationKind.Replay || kind === OperationKind.Restore) return validateVersions(operation);
  if (kind === OperationKind.Trim && value.length > 1)
    return 'invalid request to trim history: the number of versions must fit into one byte';
  const isMarkInvalid = kind === OperationKind.Delete && (value.length > 1 || (value[0] ?? 0) > Mark.Hidden);
  return isMarkInvalid ? 'invalid delete: unknown kind of marker' : undefined;
}

/** Checks a step with operations of `copy-steps.ts`. `bucketOf` finds every bucket of the step. */
export function validateCopyStep(step: TransactionStep, bucketOf: (id: BucketId) => MapBucket): string | undefined {
  const { kind, thenDo, elseDo } = step;
  const lastOperation = thenDo.at(-1);
  if (
    kind !== StepKind.Transact ||
    elseDo.length > 0 ||
    lastOperation?.kind !== OperationKind.Restore ||
    lastOperation.value.length !== copiedRangeBytes
  )
    return 'invalid mirror transaction: it must be in one shard, have no else branch, and end with its range of revisions';
  const bucket = bucketOf(lastOperation.bucketId);
  if (bucket.mirror === undefined || bucket.ringTag === undefined)
    return `bucket ${bucket.name} is not an ordered mirror`;
  const { after, upTo, isLast } = decodeCopiedRange(lastOperation.value);
  let expectedRevision = after;
  for (const operation of thenDo.slice(0, -1)) {
    const { kind, value, bucketId } = operation;
    if (isCopyOperation(operation) !== (bucketId === bucket.id))
      return 'invalid mirror transaction: it must copy versions into one bucket, and cannot write to that bucket otherwise';
    if (!isCopyOperation(operation)) continue;
    if (isLast || kind === OperationKind.Restore)
      return 'invalid mirror transaction: it must have exactly one range of revisions, which carries no versions';
    if (kind === OperationKind.Trim) {
      if (value.length !== revisionBytes) return 'invalid mirror transaction: trimming history requires a revision';
      continue;
    }
    if (decodeRevisionSkip(value) !== undefined) return 'invalid mirror transaction: only its range can skip revisions';
    const validationError = validateVersions({ kind, value, expectedRevision });
    if (validationError !== undefined) return validationError;
    if (operation.maxVersions > maxVersions) return `a key can have at most ${maxVersions} versions`;
    expectedRevision = (decodeRestoredKey(value).versions[0] as Version).revision;
  }
  return expectedRevision <= upTo && upTo < maxRevision
    ? undefined
    : 'invalid mirror transaction: its range must include all its versions, and end below 2^47';
}
