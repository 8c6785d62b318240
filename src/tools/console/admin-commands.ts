/** The console's admin commands for nodes, shards and buckets. Destructive ones require the user to type the name. */
import { runAdminCommand, runBucketCommand } from '../../router/admin-tasks/index.js';
import type { ConsoleDeps } from './deps.js';
import { requireTypedConfirmation } from './fields.js';
import type { ConsoleCommandFields } from './messages/requests.js';

/** Transfers leadership. Resolves once the node leads the shard. */
export async function transferLeader(
  { client, timeoutMs }: ConsoleDeps,
  { shard, to }: ConsoleCommandFields['lead'],
): Promise<object> {
  await client.admin.transferLeader(shard, to, timeoutMs);
  return {};
}

const nodeCommandWithConfirmation =
  (op: 'drain' | 'decommission') =>
  async ({ client, timeoutMs }: ConsoleDeps, { node, typed }: ConsoleCommandFields[typeof op]): Promise<object> => {
    requireTypedConfirmation(typed, node);
    return { epoch: await runAdminCommand(client, { op, node }, timeoutMs) };
  };

export const drain = nodeCommandWithConfirmation('drain');
/** Fails with BUSY while the node still holds replicas. The manager drains the node first. */
export const decommission = nodeCommandWithConfirmation('decommission');

export async function recommission(
  { client, timeoutMs }: ConsoleDeps,
  { node }: ConsoleCommandFields['recommission'],
): Promise<object> {
  return { epoch: await runAdminCommand(client, { op: 'recommission', node }, timeoutMs) };
}

/** Creates a bucket with default settings. The manager validates the request. */
export async function createBucket(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, mode, merge, ordered }: ConsoleCommandFields['create-bucket'],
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
  { client, timeoutMs }: ConsoleDeps,
  { bucket, typed }: ConsoleCommandFields['remove-bucket'],
): Promise<object> {
  requireTypedConfirmation(typed, bucket);
  const { epoch } = await runBucketCommand(client, { op: 'removeBucket', name: bucket }, timeoutMs);
  return { epoch };
}
