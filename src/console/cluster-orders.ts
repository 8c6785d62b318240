/** Orders about nodes, shards and buckets. Those that take something away want its name typed. */
import { RingraftError } from '../base/index.js';
import { order, orderBucket } from '../management/index.js';
import type { BucketWish, ManagerRequest } from '../wire/index.js';
import { checkTyped, type Fields, optionalNumber, optionalText, textIn } from './bodies.js';
import type { ConsoleParts } from './parts.js';

/** Resolves once the node leads the shard. */
export async function lead({ client, timeoutMs }: ConsoleParts, fields: Fields): Promise<object> {
  const shard = optionalNumber(fields, 'shard');
  if (shard === undefined) throw new RingraftError('BAD_REQUEST', 'shard is missing');
  await client.transferLeader(shard, textIn(fields, 'to'), timeoutMs);
  return {};
}

const ofNode =
  (op: 'drain' | 'recommission' | 'decommission') =>
  async ({ client, timeoutMs }: ConsoleParts, fields: Fields): Promise<object> => {
    const node = textIn(fields, 'node');
    if (op !== 'recommission') checkTyped(fields, node);
    const request: ManagerRequest = { op, node };
    return { epoch: await order(client, request, timeoutMs) };
  };

export const drain = ofNode('drain');
export const recommission = ofNode('recommission');
/** BUSY while it holds something still: it is drained first. */
export const decommission = ofNode('decommission');

/** With the usual settings; the manager judges what is asked for. */
export async function createBucket({ client, timeoutMs }: ConsoleParts, fields: Fields): Promise<object> {
  const merge = optionalText(fields, 'merge');
  const wish = { mode: textIn(fields, 'mode'), ...(merge === undefined ? {} : { merge }) } as BucketWish;
  const { epoch } = await orderBucket(
    client,
    { op: 'createBucket', name: textIn(fields, 'bucket'), ...wish },
    timeoutMs,
  );
  return { epoch };
}

export async function removeBucket({ client, timeoutMs }: ConsoleParts, fields: Fields): Promise<object> {
  const name = textIn(fields, 'bucket');
  checkTyped(fields, name);
  const { epoch } = await orderBucket(client, { op: 'removeBucket', name }, timeoutMs);
  return { epoch };
}
