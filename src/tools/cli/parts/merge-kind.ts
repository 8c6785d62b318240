/** Looks up the command's bucket and its merge kind. */

import { isPassing } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/direct/index.js';
import { liveBucket, type MapBucket, type MergeKind } from '../../../protocol/wire/index.js';
import type { Context } from '../frame/context.js';

/**
 * Returns undefined if the bucket does not exist or the cluster does not respond. The first operation on a key then
 * reports the error.
 */
export async function bucketOf(
  { args, timeoutMs }: Context,
  client: Pick<RingraftClient, 'map'>,
): Promise<MapBucket | undefined> {
  try {
    const { map } = await client.map(timeoutMs);
    return liveBucket(map.buckets, args.bucket);
  } catch (error) {
    if (isPassing(error)) return undefined;
    throw error;
  }
}

/** Returns undefined unless the bucket is leaderless. */
export const mergeKindOf = async (
  context: Context,
  client: Pick<RingraftClient, 'map'>,
): Promise<MergeKind | undefined> => (await bucketOf(context, client))?.merging?.kind;
