/** Loads and formats the number of keys and the size of buckets. */
import { useState } from 'preact/hooks';
import type { BucketSizeView } from '../../messages/buckets.js';
import { sendQuery } from '../api/http-client.js';
import { type QueryState, useRead } from '../api/query-hooks.js';
import { bytesText, countText } from '../quantities.js';

type BucketSizes = QueryState<unknown> & { readonly sizes: ReadonlyMap<string, BucketSizeView> };

/** Measures one bucket after the other, and only once, because each measurement is a scan. */
export function useBucketSizes(names: readonly string[], all?: 'yes'): BucketSizes {
  const [sizes, setSizes] = useState<BucketSizes['sizes']>(new Map());
  // The retries of a read share this set, so that one bucket's failure does not scan all the others again.
  const uncounted = new Set(names);
  const reading = useRead(JSON.stringify([names, all]), async (signal) => {
    let problem: string | undefined;
    for (const bucket of uncounted) {
      const size = await sendQuery('size', { bucket, all }, signal);
      problem ??= size.problem;
      if (size.problem !== undefined) continue;
      uncounted.delete(bucket);
      setSizes((previous) => new Map(previous).set(bucket, size));
    }
    if (problem !== undefined) throw new Error(problem);
    return names;
  });
  return { ...reading, sizes };
}

const boundText = ({ isComplete }: BucketSizeView, text: string): string => (isComplete ? text : `≥ ${text}`);

export const keyCountText = (size: BucketSizeView | undefined): string =>
  size === undefined ? '...' : boundText(size, countText(size.keys));

export function sizeText(size: BucketSizeView | undefined): string {
  if (size === undefined) return '...';
  return boundText(size, bytesText(size.bytes));
}
