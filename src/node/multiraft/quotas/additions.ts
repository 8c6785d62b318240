/** Computes the most that a write can add to a bucket with a quota, without knowing the key's current value. */
import type { BucketId } from '../../../base/index.js';
import {
  decodeTransactionStep,
  type MapBucket,
  type Operation,
  OperationKind,
  replayedValueOf,
} from '../../../protocol/wire/index.js';

export type QuotaAddition = {
  readonly bucket: MapBucket;
  readonly key: Buffer;
  readonly bytes: number;
  /** Whether the write frees the key's current value. */
  readonly isReplacing: boolean;
};

type QuotaWrite = Pick<Operation, 'kind' | 'bucketId' | 'key' | 'value'>;
type BucketsWithQuota = ReadonlyMap<BucketId, MapBucket>;

/** The maximum length of a signed integer within 2^53, as text. */
const maxNumberBytes = 17;
/** The maximum overhead of the version records that one write creates. */
const maxVersionHeadBytes = 48;
const noAdditions: readonly QuotaAddition[] = [];

export const versionOverheadOf = ({ history, ordered }: MapBucket): number =>
  history !== undefined || ordered === true ? maxVersionHeadBytes : 0;

function additionOf(
  { kind, bucketId, key, value }: QuotaWrite,
  quotaBuckets: BucketsWithQuota,
): readonly QuotaAddition[] {
  const bucket = quotaBuckets.get(bucketId);
  if (bucket === undefined) return noAdditions;
  if (kind === OperationKind.Replay) {
    const replayedValue = replayedValueOf(value);
    return replayedValue === undefined
      ? noAdditions
      : additionOf({ kind: OperationKind.Put, bucketId, key, value: replayedValue }, quotaBuckets);
  }
  // A delete that names a marker writes it even for a missing key.
  if (kind === OperationKind.Delete && bucket.ordered === true && value.length > 0)
    return [{ bucket, key, bytes: key.length + maxVersionHeadBytes, isReplacing: false }];
  const overheadBytes = versionOverheadOf(bucket);
  const hasVersions = overheadBytes > 0;
  const writesValue = kind === OperationKind.Put || kind === OperationKind.Append;
  if (!writesValue && kind !== OperationKind.Increment && !(kind === OperationKind.Touch && hasVersions))
    return noAdditions;
  const valueBytes = kind === OperationKind.Increment ? maxNumberBytes : value.length;
  const bytes = key.length + valueBytes + overheadBytes;
  return [{ bucket, key, bytes, isReplacing: kind !== OperationKind.Append && !hasVersions }];
}

/**
 * For a transaction step, which must be well formed, this covers both branches. A restored key adds nothing, since it
 * fitted before.
 */
export function additionsOf(operation: Operation, quotaBuckets: BucketsWithQuota): readonly QuotaAddition[] {
  if (operation.kind !== OperationKind.Transaction) return additionOf(operation, quotaBuckets);
  const { thenDo, elseDo } = decodeTransactionStep(operation.value);
  return [...thenDo, ...elseDo].flatMap((write) => additionOf(write, quotaBuckets));
}

/** Sums the additions by bucket. */
export function bytesByBucket(additions: readonly QuotaAddition[]): ReadonlyMap<MapBucket, number> {
  const totals = new Map<MapBucket, number>();
  for (const { bucket, bytes } of additions) totals.set(bucket, (totals.get(bucket) ?? 0) + bytes);
  return totals;
}
