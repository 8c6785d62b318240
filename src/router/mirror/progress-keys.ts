/**
 * Where a mirror keeps its progress: in one key of `mirrorsBucket` for each shard. That is the key with the lowest
 * numbered tag that hashes into the shard. So after a split one half still has the key of the whole shard, and the other
 * half needs a new one. An ordered bucket uses only the key of its own shard. Pure.
 */
import { orderedPrefix } from '../../base/index.js';
import { arcIndexAt, ringHash } from '../../protocol/ring/index.js';
import { type ClusterMap, type MapBucket, mirrorKeyPrefixOf } from '../../protocol/wire/index.js';

export type ProgressKeys = {
  /** The first ring position that each key stands for, in ring order. */
  readonly arcStarts: readonly number[];
  readonly keys: readonly string[];
  /** For each key that a split has brought into use, the key of the shard that was split. */
  readonly predecessors: ReadonlyMap<string, string>;
};

export function progressKeysOf({ shards }: Pick<ClusterMap, 'shards'>, bucket: MapBucket): ProgressKeys {
  const prefix = mirrorKeyPrefixOf(bucket);
  const keyOf = (tag: number): string => `${prefix}/{${tag}}`;
  const inRingOrder = shards.toSorted((a, b) => a.arcStart - b.arcStart);
  const arcStarts = inRingOrder.map(({ arcStart }) => arcStart);
  const tags: number[] = [];
  for (let tag = 0, assignedCount = 0; assignedCount < arcStarts.length; tag++) {
    const arcIndex = arcIndexAt(arcStarts, ringHash(Buffer.from(keyOf(tag))));
    if (tags[arcIndex] !== undefined) continue;
    tags[arcIndex] = tag;
    assignedCount++;
  }
  const keys = tags.map(keyOf);

  // Undo the splits, newest first. The newest shard's lower neighbour is the shard that it was split from.
  const predecessors = new Map<string, string>();
  const childShards = shards.filter(({ split }) => split !== undefined).sort((a, b) => b.id - a.id);
  for (const shard of childShards) {
    const index = inRingOrder.indexOf(shard);
    const [lowerTag, upperTag] = tags.slice(index - 1, index + 1) as [number, number];
    const parentTag = Math.min(lowerTag, upperTag);
    predecessors.set(keyOf(Math.max(lowerTag, upperTag)), keyOf(parentTag));
    tags.splice(index - 1, 2, parentTag);
    inRingOrder.splice(index, 1);
  }

  if (bucket.ringTag === undefined) return { arcStarts, keys, predecessors };
  const arcIndex = arcIndexAt(arcStarts, ringHash(orderedPrefix(bucket.ringTag)));
  return { arcStarts: [0], keys: keys.slice(arcIndex, arcIndex + 1), predecessors };
}
