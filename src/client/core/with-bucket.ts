import { isRingraftError } from '../../base/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from './client-interface.js';

/**
 * Calls `action` with the bucket of this name. The cached map may be stale, so if that bucket turns out to be removed, `action`
 * is called again with its successor. Rejects with NOT_FOUND if there is none.
 */
export async function withBucket<T>(
  client: RingraftClient,
  name: string,
  action: (bucket: MapBucket) => Promise<T>,
): Promise<T> {
  const bucket = await client.bucketNamed(name);
  try {
    return await action(bucket);
  } catch (error) {
    if (!isRingraftError(error, 'NOT_FOUND') || error.happened !== 'no' || bucket.ordered !== true) throw error;
    await (client.latestMap?.() ?? client.map());
    const successor = await client.bucketNamed(name);
    if (successor.id === bucket.id) throw error;
    return action(successor);
  }
}
