/**
 * Finds violations of unique indexes after a forced recovery. If a lost write released a unique value and a surviving
 * write in another shard took it, two keys now have that value.
 */
import { isRingraftError } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';
import { type DuplicateIndexValues, findDuplicateValues, type IndexClient } from '../../router/admin-tasks/index.js';

/** `problem` is the reason why the index could not be searched. */
export type UniqueIndexViolation = { readonly bucket: string; readonly index: string } & (
  | DuplicateIndexValues
  | { readonly problem: string }
);

/** Returns only the unique indexes that have duplicates or could not be searched. */
export async function findUniqueIndexViolations(
  client: ClusterClient & IndexClient,
  map: ClusterMap,
): Promise<readonly UniqueIndexViolation[]> {
  const duplicates: UniqueIndexViolation[] = [];
  const hasAllShards = map.shards.every(({ isLost }) => isLost !== true);
  for (const { name: bucket, indexes = [] } of map.buckets) {
    for (const { name: index } of indexes.filter(({ unique }) => unique === 'kept')) {
      try {
        const duplicateValues = hasAllShards
          ? await findDuplicateValues(client, { name: bucket, index })
          : { problem: 'some ranges are unavailable' };
        if ('problem' in duplicateValues || duplicateValues.count > 0)
          duplicates.push({ bucket, index, ...duplicateValues });
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        duplicates.push({ bucket, index, problem: error.message });
      }
    }
  }
  return duplicates;
}
