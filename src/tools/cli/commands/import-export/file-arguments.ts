/** The file argument of import and export. In `nats kv` the bucket stands in its place, so users may give that. */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { isUrlLike } from '../../../backup-targets/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';

export function refuseUrls(paths: readonly (string | undefined)[]): void {
  for (const path of paths) {
    if (path === undefined || !isUrlLike(path)) continue;
    const advice = 'Use a local file, or pipe the data to or from another program';
    throw new RingraftError('BAD_REQUEST', `URLs are not supported here: ${path}. ${advice}`);
  }
}

const bucketNamePattern = /^\w[\w-]*$/;

/** Whether the file argument is the name of another bucket than the command uses. A failure to find out counts as no. */
export async function namesOtherBucket(context: Context, path: string | undefined): Promise<boolean> {
  if (
    path === undefined ||
    !bucketNamePattern.test(path) ||
    path === context.args.bucket ||
    context.isOnCommandLine('bucket')
  )
    return false;
  try {
    return (await lookUpBucket(context, path)).bucket !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}
