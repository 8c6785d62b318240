/** What data commands need to know about a bucket. An administrator reads the cluster map, and an application asks a node. */
import { emptyBytes, failoverCodes, hasCode } from '../../../base/index.js';
import { areLocksSuspended, findLiveBucket, type MapBucket } from '../../../protocol/wire/index.js';
import { hasBucket } from '../../../router/admin-tasks/index.js';
import type { Context } from '../frame/context.js';

export type BucketLookup = {
  /** Undefined if there is no such bucket. */
  readonly bucket: MapBucket | undefined;
  readonly areLocksHeld: boolean;
};

/** `key` is a key or key prefix that the command uses. An application that is limited to some keys must name one. */
export async function lookUpBucket(context: Context, name: string, key: Buffer = emptyBytes): Promise<BucketLookup> {
  const application = await context.connectApplication();
  if (application === undefined) {
    const map = await (await context.connect()).latestMap(hasBucket(name), context.timeoutMs);
    return {
      bucket: findLiveBucket(map.buckets, name),
      areLocksHeld: areLocksSuspended(map, context.clock.wallMs()),
    };
  }
  const { bucket, areLocksHeld } = await application.describe(name, context.signal, key);
  return { bucket, areLocksHeld: areLocksHeld === true };
}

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
