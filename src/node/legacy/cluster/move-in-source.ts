/**
 * Refuses a bucket that `kvctl move-in` is about to fill from Ringraft itself. The kvctl of release 0.3 cannot tell
 * today's nodes from JetStream. If `--from` is forgotten, it would compare an empty bucket with itself, or copy nothing
 * of a sharded one, and report that the buckets are equal. It records the origin before it copies anything.
 */
import { type ClusterMap, type MapBucket, originMetadataKey, originOfStream } from '../../../protocol/wire/index.js';
import { badRequest } from '../../cluster/commands/admin-commands.js';

/** Every cluster reports this time of creation for a sharded bucket. */
const placeholderCreatedAtMs = 1000;

/** `existingBucket` is the bucket before the change, if it exists. */
export function checkMoveInSource(map: ClusterMap, bucket: MapBucket, existingBucket?: MapBucket): void {
  const origin = bucket.metadata?.[originMetadataKey];
  if (origin === undefined || origin === existingBucket?.metadata?.[originMetadataKey]) return;
  const [stream = ''] = origin.split(' ');
  const createdAtMs = map.buckets.find(({ name, isRemoved }) => !isRemoved && `KV_${name}` === stream)?.createdAtMs;
  if (
    ![createdAtMs ?? placeholderCreatedAtMs, placeholderCreatedAtMs].some((ms) => origin === originOfStream(stream, ms))
  )
    return;
  const advice = 'Name the source with --from or --domain';
  throw badRequest(`cannot move in stream ${stream}: it is served by Ringraft, not JetStream. ${advice}`);
}
