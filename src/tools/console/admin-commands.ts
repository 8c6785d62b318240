/** The console's admin commands for nodes, shards and buckets. Destructive ones require the user to type the name. */
import { order, runBucketCommand } from '../../client/admin/index.js';
import { checkTyped } from './fields.js';
import type { AdminCommands } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';

/** Transfers leadership. Resolves once the node leads the shard. */
export async function lead({ client, timeoutMs }: ConsoleParts, { shard, to }: AdminCommands['lead']): Promise<object> {
  await client.transferLeader(shard, to, timeoutMs);
  return {};
}

const confirmed =
  (op: 'drain' | 'decommission') =>
  async ({ client, timeoutMs }: ConsoleParts, { node, typed }: AdminCommands[typeof op]): Promise<object> => {
    checkTyped(typed, node);
    return { epoch: await order(client, { op, node }, timeoutMs) };
  };

export const drain = confirmed('drain');
/** Fails with BUSY while the node still holds replicas. The manager drains the node first. */
export const decommission = confirmed('decommission');

export async function recommission(
  { client, timeoutMs }: ConsoleParts,
  { node }: AdminCommands['recommission'],
): Promise<object> {
  return { epoch: await order(client, { op: 'recommission', node }, timeoutMs) };
}

/** Creates a bucket with default settings. The manager validates the request. */
export async function createBucket(
  { client, timeoutMs }: ConsoleParts,
  { bucket, mode, merge, ordered }: AdminCommands['create-bucket'],
): Promise<object> {
  const request = {
    op: 'createBucket',
    name: bucket,
    mode,
    ...(merge && { merge }),
    ...(ordered && { ordered }),
  } as const;
  const { epoch } = await runBucketCommand(client, request, timeoutMs);
  return { epoch };
}

export async function removeBucket(
  { client, timeoutMs }: ConsoleParts,
  { bucket, typed }: AdminCommands['remove-bucket'],
): Promise<object> {
  checkTyped(typed, bucket);
  const { epoch } = await runBucketCommand(client, { op: 'removeBucket', name: bucket }, timeoutMs);
  return { epoch };
}
