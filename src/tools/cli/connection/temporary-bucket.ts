/** The bucket of `kvctl check` and `kvctl bench`, whose load must not touch the user's keys. */
import { randomInt } from 'node:crypto';
import { isRingraftError } from '../../../base/index.js';
import type { ClusterClient } from '../../../protocol/calls/index.js';
import { runBucketCommand } from '../../../router/admin-tasks/index.js';
import type { Context } from '../frame/context.js';

export const removalAdvice = (bucket: string): string => `Remove it with \`kvctl bucket rm ${bucket}\``;

/** Returns the name. From now on, the process outlasts Ctrl-C for as long as the removal takes. */
export async function createTemporaryBucket(context: Context, purpose: string): Promise<string> {
  const admin = await context.connect();
  const name = `${purpose}-${randomInt(1e11, 1e12)}`;
  context.signal.throwIfAborted();
  context.disableInterruptTimeout();
  try {
    await runBucketCommand(admin, { op: 'createBucket', name }, context.timeoutMs);
    return name;
  } catch (error) {
    if (isRingraftError(error) && error.happened !== 'no')
      context.warn(`bucket ${name} may have been created. ${removalAdvice(name)}`);
    throw error;
  }
}

/** Asks through all clients at once, because some may be cut off. Returns whether the bucket is gone, and warns if not. */
export async function removeTemporaryBucket(
  context: Context,
  clients: readonly ClusterClient[],
  name: string,
  timeoutMs: number,
): Promise<boolean> {
  const removals = clients.map((client) =>
    runBucketCommand(client, { op: 'removeBucket', name }, timeoutMs).catch((error: unknown) => {
      if (!isRingraftError(error, 'NOT_FOUND')) throw error;
    }),
  );
  try {
    await Promise.any(removals);
    return true;
  } catch {
    context.warn(`bucket ${name} could not be removed. ${removalAdvice(name)}`);
    return false;
  }
}
