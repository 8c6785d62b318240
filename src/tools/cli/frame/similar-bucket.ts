/** Suggests the bucket that a mistyped `--bucket` may mean. */
import { closestName, copyOfError, isRingraftError, RingraftError } from '../../../base/index.js';
import type { Context } from './context.js';

/** Returns any other error unchanged. An application may not list the buckets, so its error gets the field `isApplication` instead. */
export async function withSimilarBucket(error: unknown, context: Context): Promise<unknown> {
  if (!isRingraftError(error, 'NOT_FOUND') || context.wantsJson) return error;
  const { code, message, happened, fields } = error;
  if (fields.missing !== 'bucket' || fields.bucket !== context.args.bucket) return error;
  try {
    if ((await context.connectApplication()) !== undefined)
      return copyOfError(error, { fields: { ...fields, isApplication: true } });
    const { map } = await (await context.connect()).map(context.timeoutMs);
    const otherBuckets = map.buckets.filter(({ name, isRemoved }) => !isRemoved && name !== fields.bucket);
    const similarName = closestName(
      context.args.bucket,
      otherBuckets.map(({ name }) => name),
    );
    if (similarName === undefined) return error;
    return new RingraftError(code, `${message} (did you mean ${similarName}?)`, { happened, fields, cause: error });
  } catch (lookupError) {
    if (!isRingraftError(lookupError)) throw lookupError;
    return error;
  }
}
