import { isRingraftError } from '../../base/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { RingraftClient } from './client-interface.js';

/**
 * Calls `use` with the bucket of this name. The cached map may be stale, so if that bucket turns out to be removed, `use`
 * is called again with its successor. Rejects with NOT_FOUND if there is none.
 */
export async function onBucket<T>(
  client: RingraftClient,
  name: string,
  use: (bucket: MapBucket) => Promise<T>,
): Promise<T> {
  const bucket = await client.bucketNamed(name);
  try {
    return await use(bucket);
  } catch (error) {
    if (!isRingraftError(error, 'NOT_FOUND') || error.happened !== 'no' || bucket.ordered !== true) throw error;
    await client.map();
    const next = await client.bucketNamed(name);
    if (next.id === bucket.id) throw error;
    return use(next);
  }
}
