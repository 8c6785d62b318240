/** Computes the most that a write can add to a bucket with a quota, without knowing the key's current value. */
import type { BucketId } from '../../../base/index.js';
import {
  decodeStep,
  type MapBucket,
  type Operation,
  OperationKind,
  replayedValueIn,
} from '../../../protocol/wire/index.js';

export type Addition = {
  readonly bucket: MapBucket;
  readonly key: Buffer;
  readonly bytes: number;
  /** Whether the write frees the key's current value. */
  readonly isReplacing: boolean;
};

type Write = Pick<Operation, 'kind' | 'bucketId' | 'key' | 'value'>;
type BucketsWithQuota = ReadonlyMap<BucketId, MapBucket>;

/** The maximum length of a signed integer within 2^53, as text. */
const maxNumberBytes = 17;
/** The maximum overhead of the version records that one write creates. */
const maxVersionHeadBytes = 48;
const none: readonly Addition[] = [];

export const versionOverheadOf = ({ history, ordered }: MapBucket): number =>
  history !== undefined || ordered === true ? maxVersionHeadBytes : 0;

function additionOf({ kind, bucketId, key, value }: Write, bounded: BucketsWithQuota): readonly Addition[] {
  const bucket = bounded.get(bucketId);
  if (bucket === undefined) return none;
  if (kind === OperationKind.Replay) {
    const replayed = replayedValueIn(value);
    return replayed === undefined
      ? none
      : additionOf({ kind: OperationKind.Put, bucketId, key, value: replayed }, bounded);
  }
  // A delete that names a marker writes it even for a missing key.
  if (kind === OperationKind.Delete && bucket.ordered === true && value.length > 0)
    return [{ bucket, key, bytes: key.length + maxVersionHeadBytes, isReplacing: false }];
  const overheadBytes = versionOverheadOf(bucket);
  const hasVersions = overheadBytes > 0;
  const isValue = kind === OperationKind.Put || kind === OperationKind.Append;
  if (!isValue && kind !== OperationKind.Increment && !(kind === OperationKind.Touch && hasVersions)) return none;
  const valueBytes = kind === OperationKind.Increment ? maxNumberBytes : value.length;
  const bytes = key.length + valueBytes + overheadBytes;
  return [{ bucket, key, bytes, isReplacing: kind !== OperationKind.Append && !hasVersions }];
}

/**
 * For a transaction step, which must be well formed, this covers both branches. A restored key adds nothing, since it
 * fitted before.
 */
export function additionsOf(operation: Operation, bounded: BucketsWithQuota): readonly Addition[] {
  if (operation.kind !== OperationKind.Transaction) return additionOf(operation, bounded);
  const { thenDo, elseDo } = decodeStep(operation.value);
  return [...thenDo, ...elseDo].flatMap((write) => additionOf(write, bounded));
}

/** Sums the additions by bucket. */
export function bytesByBucket(additions: readonly Addition[]): ReadonlyMap<MapBucket, number> {
  const sums = new Map<MapBucket, number>();
  for (const { bucket, bytes } of additions) sums.set(bucket, (sums.get(bucket) ?? 0) + bytes);
  return sums;
}
