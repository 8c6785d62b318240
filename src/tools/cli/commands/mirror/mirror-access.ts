/** Shared code of the `kvctl mirror` commands. */
import { RingraftError } from '../../../../base/index.js';
import { fetchBucket } from '../../../../client/admin/index.js';
import { isMirror, type MirrorCommandDeps, type MirroredBucket } from '../../../../client/mirror/index.js';
import type { Context } from '../../frame/context.js';

export async function mirrorCommandDeps(context: Context): Promise<MirrorCommandDeps> {
  const { clock, signal, timeoutMs } = context;
  return { client: await context.connect(), clock, signal, timeoutMs };
}

export async function fetchMirror(context: Context, name: string): Promise<MirroredBucket> {
  const { bucket } = await fetchBucket(await context.connect(), context.cluster, name, context.timeoutMs);
  if (isMirror(bucket)) return bucket;
  throw new RingraftError(
    'BAD_REQUEST',
    `bucket ${name} is not a mirror. List the mirrors with \`kvctl mirror status\``,
  );
}
