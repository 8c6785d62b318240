/**
 * Writes with a request id whose value exceeds a limit of their bucket. The limit can change between two requests with one id, so the
 * shard decides: it repeats the first outcome if it has one, and otherwise records the refusal.
 */
import { emptyBytes, supports } from '../../../../base/index.js';
import {
  ConditionKind,
  hasRequestRecord,
  type MapBucket,
  type Operation,
  OperationKind,
} from '../../../../protocol/wire/index.js';
import { validateListLengths } from '../../../../storage/state-machine/index.js';
import { commandKindOf } from '../../groups/command-builder.js';

/** Returns which limit of its bucket the value exceeds, if any. A mirror holds whatever lists its source holds. */
export function validateBucketLimits(
  { key, value }: Pick<Operation, 'key' | 'value'>,
  { name, maxValueBytes, indexes, mirror }: MapBucket,
  level: number,
): string | undefined {
  if (maxValueBytes > 0 && value.length > maxValueBytes)
    return `a value in bucket ${name} can have at most ${maxValueBytes} bytes`;
  if (indexes === undefined || mirror !== undefined || !supports(level, 'wholeLists')) return undefined;
  return validateListLengths(indexes, key, value);
}

const takesValue = (kind: OperationKind): boolean =>
  kind === OperationKind.Put || kind === OperationKind.Append || kind === OperationKind.Increment;

export const isRefusableViaLog = (write: Operation, bucket: MapBucket): boolean =>
  hasRequestRecord(write) && takesValue(write.kind) && bucket.merging === undefined;

/**
 * The write keeps its key and request id. Its value becomes the error message, and `expectedRevision` holds its
 * original kind.
 */
export function convertToRefusal(write: Operation, message: string): void {
  write.expectedRevision = commandKindOf(write.kind) ?? 0;
  write.kind = OperationKind.Refuse;
  write.value = Buffer.from(message);
  write.condition = ConditionKind.None;
  write.expectedValue = emptyBytes;
  delete write.lease;
}
