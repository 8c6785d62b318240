/**
 * Refuses a bucket that `kvctl move-in` is about to fill from Ringraft itself. The kvctl of release 0.3 cannot tell today's
 * nodes from JetStream. If `--from` is forgotten, it would compare an empty bucket with itself, or copy nothing of a sharded
 * one, and report that the buckets are equal. It records the origin before it copies anything. Pure.
 */
import { type ClusterMap, type MapBucket, originEntry, originOfStream } from '../../protocol/wire/index.js';
import { bad } from './admin-commands.js';

/** Every cluster reports this time of creation for a sharded bucket. */
const unknownTimeMs = 1000;

/** `known` is the bucket before the change, if it exists. */
export function checkOrigin(map: ClusterMap, bucket: MapBucket, known?: MapBucket): void {
  const origin = bucket.metadata?.[originEntry];
  if (origin === undefined || origin === known?.metadata?.[originEntry]) return;
  const [stream = ''] = origin.split(' ');
  const createdAtMs = map.buckets.find(({ name, isRemoved }) => !isRemoved && `KV_${name}` === stream)?.createdAtMs;
  if (![createdAtMs ?? unknownTimeMs, unknownTimeMs].some((ms) => origin === originOfStream(stream, ms))) return;
  const advice = 'Name the source with --from or --domain';
  throw bad(`cannot move in stream ${stream}: it is served by Ringraft, not JetStream. ${advice}`);
}
