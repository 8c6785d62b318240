/** Validates key pages (`key-pages.ts`). A client writes the records of a refused page one by one. */
import { isOrderedKey } from '../../../base/index.js';
import {
  ConditionKind,
  KeyPageCursor,
  type MapBucket,
  maxKeyPageBytes,
  maxPageRecords,
  type Operation,
  OperationKind,
  takesPages,
} from '../../../protocol/wire/index.js';
import { faultOfValueSize, type ValueLimitParts } from './value-limit.js';

/** Leaves space for the revisions that follow, since 48 bits are stored. */
const maxFloor = 2 ** 47;

type Parts = ValueLimitParts & { readonly options: { readonly limits: { readonly maxKeyBytes: number } } };

export const isPageKind = (kind: OperationKind): boolean =>
  kind === OperationKind.PutPage || kind === OperationKind.RestorePage;

const hasOptions = ({ condition, expectedValue, clientId, keepsTtl, kind, ttlMs }: Operation): boolean =>
  condition !== ConditionKind.None ||
  expectedValue.length + clientId.length > 0 ||
  keepsTtl === true ||
  (kind === OperationKind.RestorePage && ttlMs > 0);

/** Returns why the page is invalid, whatever its bucket's settings. */
export function faultOfPage(operation: Operation, bucket: MapBucket, parts: Parts): string | undefined {
  const { kind, value: page, expectedRevision: floor } = operation;
  const isRestore = kind === OperationKind.RestorePage;
  if (!takesPages(bucket, true)) return `bucket ${bucket.name} does not support bulk writes; write the keys one by one`;
  if (hasOptions(operation))
    return 'a bulk write cannot have a condition, a request id or keepTtl, and a bulk restore cannot have a TTL';
  if (page.length > maxKeyPageBytes) return `a bulk write can have at most ${maxKeyPageBytes} bytes`;
  if (floor >= maxFloor) return 'a revision must be below 2^47';
  const cursor = new KeyPageCursor(page, isRestore);
  let count = 0;
  while (cursor.next()) {
    const { key } = cursor;
    if (count++ === 0 && !key.equals(operation.key))
      return 'invalid bulk write: the key of the operation must be the first of its keys';
    if (key.length === 0 || key.length > parts.options.limits.maxKeyBytes || isOrderedKey(key))
      return `key ${count} of the bulk write is empty, too long or reserved`;
    if (isRestore && cursor.revision > floor)
      return `key ${count} of the bulk restore has a revision above the declared maximum`;
  }
  if (count === 0 || !cursor.isAtEnd) return 'the bulk write is malformed';
  return count > maxPageRecords ? `a bulk write can have at most ${maxPageRecords} keys` : undefined;
}

/**
 * Returns why the current settings do not allow a valid page of puts. They may have changed since an earlier attempt of
 * the page was written, so the refusal goes through the log, where the shard repeats that attempt's outcome instead.
 */
export function misfitOfPage(
  { value: page }: Operation,
  bucket: MapBucket,
  parts: ValueLimitParts,
): string | undefined {
  if (!takesPages(bucket, false)) return `bucket ${bucket.name} does not support bulk puts; write the keys one by one`;
  let longest = 0;
  for (const cursor = new KeyPageCursor(page, false); cursor.next(); ) longest = Math.max(longest, cursor.valueBytes);
  const isAboveLimit = bucket.maxValueBytes > 0 && longest > bucket.maxValueBytes;
  return isAboveLimit
    ? 'a value of the bulk write exceeds the maximum value size of the bucket'
    : faultOfValueSize(parts, longest, bucket);
}
