/** How values of the bucket that a command is about merge. */

import { isPassing } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/direct/index.js';
import { liveBucket, type MapBucket, type MergeKind } from '../../../protocol/wire/index.js';
import type { Context } from '../frame/context.js';

/** undefined: there is no such bucket, or the cluster does not respond. The first operation on a key then reports that. */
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

/** undefined: they do not merge. */
export const mergeKindOf = async (
  context: Context,
  client: Pick<RingraftClient, 'map'>,
): Promise<MergeKind | undefined> => (await bucketOf(context, client))?.merging?.kind;
