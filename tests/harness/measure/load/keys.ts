/** Keys of a chosen shard, and reading many back. */

import type { DirectClient } from '../../../../src/client/direct/index.js';
import { initHash, ringHash } from '../../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../../src/protocol/wire/index.js';
import { forEachChunk } from '../../../../src/tools/load-generator/index.js';
import { bucket, operationTimeoutMs } from '../runner/program.js';

const keysPerRead = 1000;
const readsInFlight = 4;

/** For every shard, by its position in the map, a tag: every key that begins with it belongs to the shard. */
export async function shardTagsOf({ shards }: ClusterMap): Promise<readonly string[]> {
  await initHash();
  const tags = new Map<number, string>();
  for (let number = 0; tags.size < shards.length; number++) {
    const tag = `{m${number}}`;
    const position = ringHash(Buffer.from(tag));
    const index = shards.findIndex(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd);
    if (!tags.has(index)) tags.set(index, tag);
  }
  return shards.map((_, index) => tags.get(index) as string);
}

/** Reads `count` keys, linearizably, and hands every value to `check`; a read that fails is thrown. */
export async function readBack(
  client: DirectClient,
  count: number,
  keyAt: (index: number) => string,
  check: (index: number, value: Buffer | undefined) => void,
  onRead: (keys: number) => void = () => {},
): Promise<void> {
  await forEachChunk({ count, chunkSize: keysPerRead, concurrency: readsInFlight }, async (from, to) => {
    const keys = Array.from({ length: to - from }, (_, index) => keyAt(from + index));
    const outcomes = await client.getMany(bucket, keys, { timeoutMs: operationTimeoutMs });
    outcomes.forEach((outcome, index) => {
      if (!outcome.ok) throw outcome.error;
      check(from + index, outcome.result?.value);
    });
    onRead(keys.length);
  });
}
