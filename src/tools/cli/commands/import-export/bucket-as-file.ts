/** In `nats kv` the first argument is the bucket. For import and export it is the file. */
import { isRingraftError } from '../../../../base/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';

const bucketNamePattern = /^\w[\w-]*$/;

/** Whether the file argument is the name of another bucket than the command uses. A failure to find out counts as no. */
export async function namesOtherBucket(context: Context, path: string | undefined): Promise<boolean> {
  if (
    path === undefined ||
    !bucketNamePattern.test(path) ||
    path === context.args.bucket ||
    context.isExplicit('bucket')
  )
    return false;
  try {
    return (await lookUpBucket(context, path)).bucket !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}
