/** Validates key pages (`key-pages.ts`). A client writes the records of a refused page one by one. */

import { isOrderedKey } from '../../../../base/index.js';
import { writeFlagOptions } from '../../../../protocol/operations/index.js';
import {
  acceptsKeyPages,
  ConditionKind,
  hasWriteFlags,
  KeyPageCursor,
  type MapBucket,
  maxKeyPageBytes,
  maxPageRecords,
  type Operation,
  OperationKind,
} from '../../../../protocol/wire/index.js';
import { type ValueLimitDeps, validateValueSize } from './value-limit.js';

/** Leaves space for the revisions that follow, since 48 bits are stored. */
const maxRevisionFloor = 2 ** 47;

type PageCheckDeps = ValueLimitDeps & { readonly options: { readonly limits: { readonly maxKeyBytes: number } } };

export const isPageKind = (kind: OperationKind): boolean =>
  kind === OperationKind.PutPage || kind === OperationKind.RestorePage;

const hasUnsupportedOptions = ({ condition, expectedValue, clientId, kind, ttlMs }: Operation): boolean =>
  condition !== ConditionKind.None ||
  expectedValue.length + clientId.length > 0 ||
  (kind === OperationKind.RestorePage && ttlMs > 0);

/** Returns why the page is invalid, whatever its bucket's settings. */
export function validatePage(operation: Operation, bucket: MapBucket, deps: PageCheckDeps): string | undefined {
  const { kind, value: page, expectedRevision: revisionFloor } = operation;
  const isRestore = kind === OperationKind.RestorePage;
  if (!acceptsKeyPages(bucket, true))
    return `bucket ${bucket.name} does not support bulk writes; write the keys one by one`;
  if (hasUnsupportedOptions(operation) || hasWriteFlags(operation)) {
    const flagNames = writeFlagOptions.map(({ name }) => name).join(' or ');
    return `a bulk write cannot have a condition, a request id or ${flagNames}, and a bulk restore cannot have a TTL`;
  }
  if (page.length > maxKeyPageBytes) return `a bulk write can have at most ${maxKeyPageBytes} bytes`;
  if (revisionFloor >= maxRevisionFloor) return 'a revision must be below 2^47';
  const cursor = new KeyPageCursor(page, isRestore);
  let keyCount = 0;
  while (cursor.next()) {
    const { key } = cursor;
    if (keyCount++ === 0 && !key.equals(operation.key))
      return 'invalid bulk write: the key of the operation must be the first of its keys';
    if (key.length === 0 || key.length > deps.options.limits.maxKeyBytes || isOrderedKey(key))
      return `key ${keyCount} of the bulk write is empty, too long or reserved`;
    if (isRestore && cursor.revision > revisionFloor)
      return `key ${keyCount} of the bulk restore has a revision above the declared maximum`;
  }
  if (keyCount === 0 || !cursor.isAtEnd) return 'the bulk write is malformed';
  return keyCount > maxPageRecords ? `a bulk write can have at most ${maxPageRecords} keys` : undefined;
}

/**
 * Returns why the current settings do not allow a valid page of puts. They may have changed since an earlier attempt of
 * the page was written, so the refusal goes through the log, where the shard repeats that attempt's outcome instead.
 */
export function validatePageAgainstSettings(
  { value: page }: Operation,
  bucket: MapBucket,
  deps: ValueLimitDeps,
): string | undefined {
  if (!acceptsKeyPages(bucket, false))
    return `bucket ${bucket.name} does not support bulk puts; write the keys one by one`;
  let longestValueBytes = 0;
  for (const cursor = new KeyPageCursor(page, false); cursor.next();)
    longestValueBytes = Math.max(longestValueBytes, cursor.valueBytes);
  const isAboveLimit = bucket.maxValueBytes > 0 && longestValueBytes > bucket.maxValueBytes;
  return isAboveLimit
    ? 'a value of the bulk write exceeds the maximum value size of the bucket'
    : validateValueSize(deps, longestValueBytes, bucket);
}
