/** Converts a scan's options into one half-open key range. */

import { asBuffer, emptyBytes, keyAfter, prefixEnd, RingraftError, toStoredKey } from '../../../base/index.js';
import { hashTagPrefix } from '../../ring/index.js';
import { type MapBucket, WildcardFilter } from '../../wire/index.js';
import type { ScanOptions } from '../types.js';

/** An undefined `lt` means the end of the bucket. */
export type ScanBounds = { readonly gte: Buffer; readonly lt: Buffer | undefined };

/** Throws for an invalid filter. */
export const scanFilter = ({ filter }: Pick<ScanOptions, 'filter'>): WildcardFilter | undefined =>
  filter === undefined ? undefined : new WildcardFilter(filter);

/** Returns undefined if the range is empty. Throws for an invalid filter. */
export function scanBounds(options: ScanOptions): ScanBounds | undefined {
  const { gte, lt } = options;
  let lowerBound = gte === undefined ? emptyBytes : asBuffer(gte);
  let upperBound = lt === undefined ? undefined : asBuffer(lt);
  for (const prefix of [options.prefix, scanFilter(options)?.prefix]) {
    if (prefix === undefined) continue;
    const rangeStart = asBuffer(prefix);
    const rangeEnd = prefixEnd(prefix);
    if (Buffer.compare(rangeStart, lowerBound) > 0) lowerBound = rangeStart;
    if (rangeEnd !== undefined && (upperBound === undefined || Buffer.compare(rangeEnd, upperBound) < 0))
      upperBound = rangeEnd;
  }
  return upperBound !== undefined && Buffer.compare(lowerBound, upperBound) >= 0
    ? undefined
    : { gte: lowerBound, lt: upperBound };
}

/** Converts a range of user keys into one of stored keys, which differ in an ordered bucket. */
export function toStoredBounds(bucket: MapBucket, bounds: ScanBounds): ScanBounds {
  if (bucket.ringTag === undefined) return bounds;
  const { gte, lt } = bounds;
  return {
    gte: toStoredKey(bucket, gte),
    lt: lt ? toStoredKey(bucket, lt) : prefixEnd(toStoredKey(bucket, emptyBytes)),
  };
}

/** If all keys of the range hash to the same ring position, returns a key with that position. */
export function commonRingKey({ gte, lt }: ScanBounds): Buffer | undefined {
  if (lt?.equals(keyAfter(gte)) === true) return gte;
  const rangeStart = hashTagPrefix(gte);
  const rangeEnd = rangeStart === undefined ? undefined : prefixEnd(rangeStart);
  return rangeEnd !== undefined && lt !== undefined && Buffer.compare(lt, rangeEnd) <= 0 ? rangeStart : undefined;
}

/** The rest of the range after `key`, in scan direction. */
export function boundsAfter(bounds: ScanBounds, key: Buffer, reverse: boolean): ScanBounds {
  if (reverse) return { gte: bounds.gte, lt: key };
  return { gte: keyAfter(key), lt: bounds.lt };
}

/** Narrows the range of a scan to the keys that follow `after` in its direction. */
export function resumedAfter<Options extends ScanOptions>(options: Options, after: Buffer): Options {
  const { gte, lt, reverse } = options;
  if (reverse === true) return lt !== undefined && after.compare(lt) >= 0 ? options : { ...options, lt: after };
  const nextKey = keyAfter(after);
  return gte !== undefined && nextKey.compare(gte) <= 0 ? options : { ...options, gte: nextKey };
}

/** The maximum number of items. Throws BAD_REQUEST for an invalid limit. */
export function scanLimit({ limit }: ScanOptions): number {
  if (limit === undefined) return Number.POSITIVE_INFINITY;
  if (!Number.isInteger(limit) || limit < 0) {
    throw new RingraftError('BAD_REQUEST', `the limit must be a non-negative integer, not ${limit}`);
  }
  return limit;
}
