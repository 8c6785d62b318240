/** Starts the watch of `kvctl watch --after-revision`. */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import type { ChangePage, WatchedKeyRange } from '../../../../client/connection/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';

/**
 * The revision is sent as a resume token, which only an ordered bucket accepts. Any other bucket reports an invalid
 * token, so its error is replaced by one that names the option.
 */
export async function* changesAfterRevision(
  context: Context,
  keys: Omit<WatchedKeyRange, 'bucket'>,
  revision: string,
): AsyncGenerator<ChangePage> {
  try {
    yield* context.watchChanges(keys, revision);
  } catch (cause) {
    if (!isRingraftError(cause, 'BAD_REQUEST')) throw cause;
    // A failure here must not hide the original error.
    const bucket = (await lookUpBucket(context, context.args.bucket, keys.prefix).catch(() => undefined))?.bucket;
    if (bucket === undefined || bucket.ordered === true) throw cause;
    const problem = `--after-revision requires an ordered bucket, and bucket ${bucket.name} is not ordered`;
    throw new RingraftError('BAD_REQUEST', `${problem}. To resume a watch, use --since-file FILE`, { cause });
  }
}
