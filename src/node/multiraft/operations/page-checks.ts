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

export function faultOfPage(operation: Operation, bucket: MapBucket, parts: Parts): string | undefined {
  const { kind, value: page, expectedRevision: floor } = operation;
  const isRestore = kind === OperationKind.RestorePage;
  if (!takesPages(bucket, isRestore)) return `bucket ${bucket.name} takes no pages`;
  if (hasOptions(operation)) return 'a page has no condition, request id or kept TTL, and a restored one no TTL';
  if (page.length > maxKeyPageBytes) return `a page has at most ${maxKeyPageBytes} bytes`;
  if (floor >= maxFloor) return 'a revision is below 2^47';
  const cursor = new KeyPageCursor(page, isRestore);
  let count = 0;
  let longest = 0;
  while (cursor.next()) {
    const { key } = cursor;
    if (count++ === 0 && !key.equals(operation.key)) return 'a page is sent under its first key';
    if (key.length === 0 || key.length > parts.options.limits.maxKeyBytes || isOrderedKey(key))
      return `key ${count} of the page is empty, too long or reserved`;
    if (isRestore && cursor.revision > floor) return `key ${count} of the page has a revision above the floor`;
    longest = Math.max(longest, cursor.valueBytes);
  }
  if (count === 0 || !cursor.isAtEnd) return 'the page is malformed';
  if (count > maxPageRecords) return `a page has at most ${maxPageRecords} records`;
  // Restored values were accepted when they were first written.
  if (isRestore) return undefined;
  const isAboveLimit = bucket.maxValueBytes > 0 && longest > bucket.maxValueBytes;
  return isAboveLimit ? 'a value of the page is too large for the bucket' : faultOfValueSize(parts, longest, bucket);
}
