/** Looks up the command's bucket and its merge kind. */

import { failoverCodes, hasCode } from '../../../../base/index.js';
import type { MapBucket, MergeKind } from '../../../../protocol/wire/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';

/**
 * Returns undefined if the bucket does not exist or the cluster does not respond. The first operation on a key then
 * reports the error. `key` is as in `lookUpBucket`.
 */
export async function tryFetchBucket(context: Context, key: Buffer | undefined): Promise<MapBucket | undefined> {
  try {
    return (await lookUpBucket(context, context.args.bucket, key)).bucket;
  } catch (error) {
    if (hasCode(error, failoverCodes)) return undefined;
    throw error;
  }
}

/** Returns undefined unless the bucket is leaderless. */
export const fetchMergeKind = async (context: Context, key: Buffer | undefined): Promise<MergeKind | undefined> =>
  (await tryFetchBucket(context, key))?.merging?.kind;
