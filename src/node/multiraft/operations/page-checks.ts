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
  if (!takesPages(bucket, true)) return `bucket ${bucket.name} takes no pages`;
  if (hasOptions(operation)) return 'a page has no condition, request id or kept TTL, and a restored one no TTL';
  if (page.length > maxKeyPageBytes) return `a page has at most ${maxKeyPageBytes} bytes`;
  if (floor >= maxFloor) return 'a revision is below 2^47';
  const cursor = new KeyPageCursor(page, isRestore);
  let count = 0;
  while (cursor.next()) {
    const { key } = cursor;
    if (count++ === 0 && !key.equals(operation.key)) return 'a page is sent under its first key';
    if (key.length === 0 || key.length > parts.options.limits.maxKeyBytes || isOrderedKey(key))
      return `key ${count} of the page is empty, too long or reserved`;
    if (isRestore && cursor.revision > floor) return `key ${count} of the page has a revision above the floor`;
  }
  if (count === 0 || !cursor.isAtEnd) return 'the page is malformed';
  return count > maxPageRecords ? `a page has at most ${maxPageRecords} records` : undefined;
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
  if (!takesPages(bucket, false)) return `bucket ${bucket.name} takes no pages of puts`;
  let longest = 0;
  for (const cursor = new KeyPageCursor(page, false); cursor.next(); ) longest = Math.max(longest, cursor.valueBytes);
  const isAboveLimit = bucket.maxValueBytes > 0 && longest > bucket.maxValueBytes;
  return isAboveLimit ? 'a value of the page is too large for the bucket' : faultOfValueSize(parts, longest, bucket);
}
