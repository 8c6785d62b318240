/** Validates what is particular to ordered buckets: the prefix of their keys, and the operations that only they have. */
import { type BucketId, fitsBucket, isRingraftError, orderedPrefixBytes } from '../../../base/index.js';
import {
  ConditionKind,
  changeWords,
  copiedRangeBytes,
  decodeCopiedRange,
  decodeRestored,
  isCopying,
  isKeptUnique,
  KeyChange,
  type MapBucket,
  Mark,
  maxVersions,
  type Operation,
  OperationKind,
  revisionBytes,
  StepKind,
  skipIn,
  type TransactionStep,
  type Version,
} from '../../../protocol/wire/index.js';

/** Leaves space for the revisions that follow, since 48 bits are stored. */
const maxRevision = 2 ** 47;

/** Why the stored key, or the start of a scan, cannot be in the bucket. */
export function faultOfPrefix(bucket: MapBucket, key: Buffer): string | undefined {
  if (fitsBucket(bucket, key)) return undefined;
  if (bucket.ringTag === undefined) return 'a key does not begin with the bytes 7b ff fe fd fc, which are reserved';
  return `bucket ${bucket.name} is ordered, which a direct client of release 0.2 or earlier does not support: update it, or use the NATS API`;
}

export const faultOfKey = (bucket: MapBucket, key: Buffer): string | undefined =>
  faultOfPrefix(bucket, key) ??
  (bucket.ringTag !== undefined && key.length === orderedPrefixBytes ? 'the key is empty' : undefined);

const isWellFormed = ({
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
  kind in changeWords &&
  (!isCreate || kind === KeyChange.Put) &&
  ownTtlMs <= (mark === Mark.Transient ? maxRevision : 0) &&
  (kind === KeyChange.Put ? mark === Mark.Plain : mark <= Mark.Hidden && value.length === 0);

/** Checks the versions that a restore or a replay brings, newest first. */
function faultOfVersions({
  kind,
  value,
  expectedRevision,
}: Pick<Operation, 'kind' | 'value' | 'expectedRevision'>): string | undefined {
  if (expectedRevision >= maxRevision) return 'a revision is below 2^47';
  if (kind === OperationKind.Restore && value.length === 0) return undefined;
  const skipped = kind === OperationKind.Replay ? skipIn(value) : undefined;
  if (skipped !== undefined)
    return skipped > expectedRevision && skipped < maxRevision ? undefined : 'a replay skips ahead, to below 2^47';
  let versions: readonly Version[] = [];
  try {
    if (value.length > 6) ({ versions } = decodeRestored(value));
  } catch (error) {
    if (!isRingraftError(error)) throw error;
  }
  const isDescending = versions.every(({ revision }, at) => revision > (versions[at + 1]?.revision ?? 0));
  if (versions.length === 0 || !isDescending || !versions.every(isWellFormed))
    return 'the versions of the key are malformed';
  const isNext = versions.length === 1 && (versions[0] as Version).revision > expectedRevision;
  return kind === OperationKind.Restore || isNext ? undefined : 'a replay has one version, above the expected revision';
}

export function faultOfOrder(operation: Operation, bucket: MapBucket): string | undefined {
  const { kind, key, value, condition } = operation;
  if (bucket.ringTag === undefined) {
    const needsOrder =
      kind === OperationKind.Trim || kind === OperationKind.Replay || condition === ConditionKind.LastRevision;
    return needsOrder ? `bucket ${bucket.name} is not ordered` : faultOfPrefix(bucket, key);
  }
  const fault = faultOfKey(bucket, key);
  if (fault !== undefined) return fault;
  if (kind === OperationKind.Replay && bucket.indexes?.some(isKeptUnique) === true)
    return `bucket ${bucket.name} has a unique index, against which copied versions cannot be checked`;
  if (kind === OperationKind.Replay || kind === OperationKind.Restore) return faultOfVersions(operation);
  if (kind === OperationKind.Trim && value.length > 1) return 'the maximum count of a trim is one byte';
  const isMarkWrong = kind === OperationKind.Delete && (value.length > 1 || (value[0] ?? 0) > Mark.Hidden);
  return isMarkWrong ? 'unknown kind of marker' : undefined;
}

/** Checks a step with operations of `copy-steps.ts`. `bucketOf` finds every bucket of the step. */
export function faultOfCopy(step: TransactionStep, bucketOf: (id: BucketId) => MapBucket): string | undefined {
  const { kind, thenDo, elseDo } = step;
  const last = thenDo.at(-1);
  if (
    kind !== StepKind.Transact ||
    elseDo.length > 0 ||
    last?.kind !== OperationKind.Restore ||
    last.value.length !== copiedRangeBytes
  )
    return 'versions are copied in one shard, without an alternative, and with their range last';
  const bucket = bucketOf(last.bucketId);
  if (bucket.mirror === undefined || bucket.ringTag === undefined) return `bucket ${bucket.name} is no ordered mirror`;
  const { after, upTo, isLast } = decodeCopiedRange(last.value);
  let expectedRevision = after;
  for (const operation of thenDo.slice(0, -1)) {
    const { kind, value, bucketId } = operation;
    if (isCopying(operation) !== (bucketId === bucket.id))
      return 'a step that copies versions writes their bucket in no other way';
    if (!isCopying(operation)) continue;
    if (isLast || kind === OperationKind.Restore) return 'a step has one range, and the last range has no versions';
    if (kind === OperationKind.Trim) {
      if (value.length !== revisionBytes) return 'a trim has a revision';
      continue;
    }
    if (skipIn(value) !== undefined) return 'a step skips revisions only with its range';
    const fault = faultOfVersions({ kind, value, expectedRevision });
    if (fault !== undefined) return fault;
    if (operation.maxVersions > maxVersions) return `a key has at most ${maxVersions} versions`;
    expectedRevision = (decodeRestored(value).versions[0] as Version).revision;
  }
  return expectedRevision <= upTo && upTo < maxRevision ? undefined : 'a range has its versions, and ends below 2^47';
}
