/** What data commands need to know about a bucket. An administrator reads the cluster map, and an application asks a node. */
import { emptyBytes, RingraftError } from '../../../base/index.js';
import { areLocksHeld, findLiveBucket, type MapBucket } from '../../../protocol/wire/index.js';
import type { Context } from '../frame/context.js';

export type BucketLookup = {
  /** Undefined if there is no such bucket. */
  readonly bucket: MapBucket | undefined;
  readonly areLocksHeld: boolean;
};

export const cannotDescribeError = (): RingraftError =>
  new RingraftError(
    'CONFIG',
    "a node still runs release 0.2, which cannot report bucket settings to an application. Upgrade the nodes, or use an administrator's login",
  );

/** `key` is a key or key prefix that the command uses. An application that is limited to some keys must name one. */
export async function lookUpBucket(context: Context, name: string, key: Buffer = emptyBytes): Promise<BucketLookup> {
  const application = await context.connectApplication();
  if (application === undefined) {
    const { map } = await (await context.connect()).map(context.timeoutMs);
    return { bucket: findLiveBucket(map.buckets, name), areLocksHeld: areLocksHeld(map, context.clock.wallMs()) };
  }
  const description = await application.describe(name, context.signal, key);
  if (description === undefined) throw cannotDescribeError();
  return { bucket: description.bucket, areLocksHeld: description.areLocksHeld === true };
}
