/**
 * Where a mirror keeps its progress: in one key of `mirrorsBucket` for each shard. That is the key with the lowest
 * numbered tag that hashes into the shard. So after a split one half still has the key of the whole shard, and the other
 * half needs a new one. An ordered bucket uses only the key of its own shard. Pure.
 */
import { orderedPrefix } from '../../base/index.js';
import { arcAt, ringHash } from '../../protocol/ring/index.js';
import { type ClusterMap, type MapBucket, notesPrefixOf } from '../../protocol/wire/index.js';

export type ProgressKeys = {
  /** The first ring position that each key stands for, in ring order. */
  readonly starts: readonly number[];
  readonly keys: readonly string[];
  /** For each key that a split has brought into use, the key of the shard that was split. */
  readonly predecessors: ReadonlyMap<string, string>;
};

export function progressKeysOf({ shards }: Pick<ClusterMap, 'shards'>, bucket: MapBucket): ProgressKeys {
  const prefix = notesPrefixOf(bucket);
  const keyOf = (tag: number): string => `${prefix}/{${tag}}`;
  const inRingOrder = shards.toSorted((one, other) => one.arcStart - other.arcStart);
  const starts = inRingOrder.map(({ arcStart }) => arcStart);
  const tags: number[] = [];
  for (let tag = 0, found = 0; found < starts.length; tag++) {
    const place = arcAt(starts, ringHash(Buffer.from(keyOf(tag))));
    if (tags[place] !== undefined) continue;
    tags[place] = tag;
    found++;
  }
  const keys = tags.map(keyOf);

  // Undo the splits, newest first. The newest shard's lower neighbour is the shard that it was split from.
  const predecessors = new Map<string, string>();
  const splitOff = shards.filter(({ split }) => split !== undefined).sort((one, other) => other.id - one.id);
  for (const shard of splitOff) {
    const at = inRingOrder.indexOf(shard);
    const [lower, upper] = tags.slice(at - 1, at + 1) as [number, number];
    const kept = Math.min(lower, upper);
    predecessors.set(keyOf(Math.max(lower, upper)), keyOf(kept));
    tags.splice(at - 1, 2, kept);
    inRingOrder.splice(at, 1);
  }

  if (bucket.ringTag === undefined) return { starts, keys, predecessors };
  const only = arcAt(starts, ringHash(orderedPrefix(bucket.ringTag)));
  return { starts: [0], keys: keys.slice(only, only + 1), predecessors };
}
