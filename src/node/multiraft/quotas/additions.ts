/** What writes may add to buckets that have a bound, before it is known what their keys hold. */
import type { BucketId } from '../../../base/index.js';
import { decodeStep, type MapBucket, type Operation, OperationKind } from '../../../protocol/wire/index.js';

export type Addition = {
  readonly bucket: MapBucket;
  readonly key: Buffer;
  readonly bytes: number;
  /** What the key holds now goes for it. */
  readonly isReplacing: boolean;
};

type Write = Pick<Operation, 'kind' | 'bucketId' | 'key' | 'value'>;
type Bounded = ReadonlyMap<BucketId, MapBucket>;

/** Of a number within 2^53, with its sign. */
const maxNumberBytes = 17;
/** What is stored with the versions that one write makes. */
const maxVersionHeadBytes = 48;
const none: readonly Addition[] = [];

function additionOf({ kind, bucketId, key, value }: Write, bounded: Bounded): readonly Addition[] {
  const bucket = bounded.get(bucketId);
  if (bucket === undefined) return none;
  const hasVersions = bucket.history !== undefined;
  const isValue = kind === OperationKind.Put || kind === OperationKind.Append;
  if (!isValue && kind !== OperationKind.Increment && !(kind === OperationKind.Touch && hasVersions)) return none;
  const valueBytes = kind === OperationKind.Increment ? maxNumberBytes : value.length;
  const bytes = key.length + valueBytes + (hasVersions ? maxVersionHeadBytes : 0);
  return [{ bucket, key, bytes, isReplacing: kind !== OperationKind.Append && !hasVersions }];
}

/** Of a step of a transaction, which is to be well formed: those of both branches. What is restored had room before, and is none. */
export function additionsOf(operation: Operation, bounded: Bounded): readonly Addition[] {
  if (operation.kind !== OperationKind.Transaction) return additionOf(operation, bounded);
  const { thenDo, elseDo } = decodeStep(operation.value);
  return [...thenDo, ...elseDo].flatMap((write) => additionOf(write, bounded));
}

/** What they add to each of their buckets. */
export function bytesByBucket(additions: readonly Addition[]): ReadonlyMap<MapBucket, number> {
  const sums = new Map<MapBucket, number>();
  for (const { bucket, bytes } of additions) sums.set(bucket, (sums.get(bucket) ?? 0) + bytes);
  return sums;
}
