/** Orders about nodes, shards and buckets. Those that take something away want its name typed. */
import { order, orderBucket } from '../../client/admin/index.js';
import { checkTyped } from './fields.js';
import type { Orders } from './messages/requests.js';
import type { ConsoleParts } from './parts.js';

/** Resolves once the node leads the shard. */
export async function lead({ client, timeoutMs }: ConsoleParts, { shard, to }: Orders['lead']): Promise<object> {
  await client.transferLeader(shard, to, timeoutMs);
  return {};
}

const confirmed =
  (op: 'drain' | 'decommission') =>
  async ({ client, timeoutMs }: ConsoleParts, { node, typed }: Orders[typeof op]): Promise<object> => {
    checkTyped(typed, node);
    return { epoch: await order(client, { op, node }, timeoutMs) };
  };

export const drain = confirmed('drain');
/** BUSY while it holds something still: it is drained first. */
export const decommission = confirmed('decommission');

export async function recommission(
  { client, timeoutMs }: ConsoleParts,
  { node }: Orders['recommission'],
): Promise<object> {
  return { epoch: await order(client, { op: 'recommission', node }, timeoutMs) };
}

/** With the usual settings; the manager judges what is asked for. */
export async function createBucket(
  { client, timeoutMs }: ConsoleParts,
  { bucket, mode, merge }: Orders['create-bucket'],
): Promise<object> {
  const request = { op: 'createBucket', name: bucket, mode, ...(merge === undefined ? {} : { merge }) } as const;
  const { epoch } = await orderBucket(client, request, timeoutMs);
  return { epoch };
}

export async function removeBucket(
  { client, timeoutMs }: ConsoleParts,
  { bucket, typed }: Orders['remove-bucket'],
): Promise<object> {
  checkTyped(typed, bucket);
  const { epoch } = await orderBucket(client, { op: 'removeBucket', name: bucket }, timeoutMs);
  return { epoch };
}
