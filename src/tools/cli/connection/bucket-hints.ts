/** In `nats kv` the bucket is the first argument of a command. kvctl reads that argument as a key or a prefix. */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { findLiveBucket } from '../../../protocol/wire/index.js';
import type { Context } from '../frame/context.js';

const mayBeMeantAsBucket = (context: Context, argument: string): boolean =>
  !context.isOnCommandLine('bucket') && /^[\w-]+$/.test(argument) && !context.args.literalOperands?.includes(argument);

/** Asks any node and not the manager, because leaderless buckets take writes without one. A denial counts as no. */
async function isBucket(context: Context, name: string): Promise<boolean> {
  const application = await context.connectApplication();
  try {
    if (application !== undefined) return (await application.describe(name, context.signal)).bucket !== undefined;
    const { map } = await (await context.connect()).map(context.timeoutMs);
    return findLiveBucket(map.buckets, name) !== undefined;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return false;
  }
}

/** Warns if a read's prefix is the name of a bucket and no bucket was chosen. */
export async function warnIfPrefixIsBucket(context: Context, prefix: string): Promise<void> {
  if (!mayBeMeantAsBucket(context, prefix) || !(await isBucket(context, prefix))) return;
  context.warn(
    `${prefix} is read as a prefix in bucket ${context.args.bucket}. To use the bucket ${prefix}, pass -b ${prefix}`,
  );
}

/** Throws BAD_REQUEST if the first key of a write is the name of a bucket and no bucket was chosen. */
export async function refuseBucketAsKey(
  context: Context,
  [name = '', ...otherNames]: readonly string[],
): Promise<void> {
  if (!mayBeMeantAsBucket(context, name)) return;
  // NATS logs a violation whenever an application asks for a bucket that is not its own. So it asks only if other keys
  // than the one with the bucket's name are at stake.
  if (otherNames.length === 0 && (await context.connectApplication()) !== undefined) return;
  if (!(await isBucket(context, name))) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `nothing was changed: ${name} is a bucket, but stands in the place of a key. To use that bucket, write -b ${name}; for a key of that name, add -b ${context.args.bucket}`,
  );
}
