/** In `nats kv` the bucket is the first argument of a command. kvctl reads that argument as a key or a prefix. */
import { isRingraftError } from '../../../base/index.js';
import type { Context } from '../frame/context.js';
import { lookUpBucket } from './bucket-lookup.js';

/** A failure to find out counts as no, so that it does not fail a command that has succeeded. */
async function isExistingBucketName(context: Context, name: string, readAs: 'a key' | 'a prefix'): Promise<boolean> {
  try {
    // An application would ask on a subject that it may not use, and NATS would log a violation for each of its keys.
    if (readAs === 'a key' && (await context.connectApplication()) !== undefined) return false;
    return (await lookUpBucket(context, name)).bucket !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}

/**
 * Warns if the command's first argument is the name of a bucket and no bucket was chosen, and returns whether it did. This
 * is no error, because a key may have that name.
 */
export async function warnIfArgumentIsBucket(
  context: Context,
  argument: string,
  readAs: 'a key' | 'a prefix',
): Promise<boolean> {
  const { bucket } = context.args;
  if (
    context.isOnCommandLine('bucket') ||
    !/^[\w-]+$/.test(argument) ||
    !(await isExistingBucketName(context, argument, readAs))
  )
    return false;
  context.warn(
    `${argument} is read as ${readAs} in bucket ${bucket}. To use the bucket ${argument}, pass -b ${argument}`,
  );
  return true;
}
