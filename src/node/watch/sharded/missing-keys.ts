/** Tells a removed key from an expired one. No clock can, because a key may be deleted just before its time. */
import type { ShardFeed } from './bucket-feed.js';
import type { WatchCursor } from './cursor.js';

/**
 * Whether a key that a read has not found was removed by a change after `revision`. If not, it has expired and awaits its
 * removal. The feed must have been synced with the leader since that read. Returns undefined if the leader does not respond.
 */
export async function isRemovedAfter(
  cursor: WatchCursor,
  shardIndex: number,
  key: Buffer,
  revision: number,
): Promise<boolean | undefined> {
  const shard = cursor.shards[shardIndex] as ShardFeed;
  for (let after = revision; ;) {
    const changes = cursor.feed.changesSince(shard, after);
    if (changes !== undefined) return changes.some((change) => change.key.equals(key));
    const removals = await cursor.fetchRemovalsAfter(shard, after);
    if (removals === undefined) return undefined;
    // The watcher is reset if the leader has forgotten removals, and so needs no event for the key.
    if (removals.isForgotten || removals.changes.some((removal) => removal.key.equals(key))) return true;
    if (removals.revision <= after) return undefined;
    after = removals.revision;
  }
}
