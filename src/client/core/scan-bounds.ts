/** Converts a scan's options into one half-open key range. */

import { asBuffer, emptyBytes, keyAfter, prefixEnd, RingraftError, storedKeyIn } from '../../base/index.js';
import { placingPrefix } from '../../protocol/ring/index.js';
import { type MapBucket, WildcardFilter } from '../../protocol/wire/index.js';
import type { ScanOptions } from './types.js';

/** An undefined `lt` means the end of the bucket. */
export type ScanBounds = { readonly gte: Buffer; readonly lt: Buffer | undefined };

/** Throws for an invalid filter. */
export const scanFilter = ({ filter }: Pick<ScanOptions, 'filter'>): WildcardFilter | undefined =>
  filter === undefined ? undefined : new WildcardFilter(filter);

/** Returns undefined if the range is empty. Throws for an invalid filter. */
export function scanBounds(options: ScanOptions): ScanBounds | undefined {
  const { gte, lt } = options;
  let low = gte === undefined ? emptyBytes : asBuffer(gte);
  let high = lt === undefined ? undefined : asBuffer(lt);
  for (const prefix of [options.prefix, scanFilter(options)?.prefix]) {
    if (prefix === undefined) continue;
    const first = asBuffer(prefix);
    const end = prefixEnd(prefix);
    if (Buffer.compare(first, low) > 0) low = first;
    if (end !== undefined && (high === undefined || Buffer.compare(end, high) < 0)) high = end;
  }
  return high !== undefined && Buffer.compare(low, high) >= 0 ? undefined : { gte: low, lt: high };
}

/** Converts a range of user keys into one of stored keys, which differ in an ordered bucket. */
export function boundsIn(bucket: MapBucket, bounds: ScanBounds): ScanBounds {
  if (bucket.ringTag === undefined) return bounds;
  const { gte, lt } = bounds;
  return {
    gte: storedKeyIn(bucket, gte),
    lt: lt ? storedKeyIn(bucket, lt) : prefixEnd(storedKeyIn(bucket, emptyBytes)),
  };
}

/** If all keys of the range hash to the same ring position, returns a key with that position. */
export function oneOfSamePlace({ gte, lt }: ScanBounds): Buffer | undefined {
  if (lt?.equals(keyAfter(gte)) === true) return gte;
  const first = placingPrefix(gte);
  const end = first === undefined ? undefined : prefixEnd(first);
  return end !== undefined && lt !== undefined && Buffer.compare(lt, end) <= 0 ? first : undefined;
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
  const next = keyAfter(after);
  return gte !== undefined && next.compare(gte) <= 0 ? options : { ...options, gte: next };
}

/** The maximum number of items. Throws BAD_REQUEST for an invalid limit. */
export function scanLimit({ limit }: ScanOptions): number {
  if (limit === undefined) return Number.POSITIVE_INFINITY;
  if (!Number.isInteger(limit) || limit < 0) {
    throw new RingraftError('BAD_REQUEST', `the limit must be a non-negative integer, not ${limit}`);
  }
  return limit;
}
