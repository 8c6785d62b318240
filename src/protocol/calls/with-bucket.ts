import { isRingraftError } from '../../base/index.js';
import type { MapBucket } from '../wire/index.js';
import type { ClusterMaps } from './interfaces.js';

/**
 * Calls `action` with the bucket of this name, and rejects with NOT_FOUND if there is none. The cached map may be stale.
 * If an ordered bucket turns out to be removed, `action` is called once more with its successor. With any other kind of
 * bucket, the error of `action` reaches the caller.
 */
export async function withBucket<T>(
  client: Pick<ClusterMaps, 'bucketNamed' | 'latestMap'>,
  name: string,
  action: (bucket: MapBucket) => Promise<T>,
): Promise<T> {
  const bucket = await client.bucketNamed(name);
  try {
    return await action(bucket);
  } catch (error) {
    if (!isRingraftError(error, 'NOT_FOUND') || error.happened !== 'no' || bucket.ordered !== true) throw error;
    await client.latestMap();
    const successor = await client.bucketNamed(name);
    if (successor.id === bucket.id) throw error;
    return action(successor);
  }
}
