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

/** Refuses a file argument that is the name of another bucket than the command uses. A failure to find out counts as no. */
export async function refuseBucketAsFile(context: Context, path = ''): Promise<void> {
  const { bucket: name } = context.args;
  if (!bucketNamePattern.test(path) || path === name || context.isOnCommandLine('bucket')) return;
  const lookup = await lookUpBucket(context, path).catch((error: unknown) => {
    if (!isRingraftError(error)) throw error;
  });
  if (lookup?.bucket === undefined) return;
  const advice = `For that bucket, use -b ${path}. For a file of this name and bucket ${name}, write ./${path}`;
  throw new RingraftError('BAD_REQUEST', `${path} is a bucket, but this argument names a file. ${advice}`);
}
