/** Compares what the nodes of a stopped cluster hold, byte for byte. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import { type Engine, type EngineRange, openEngine } from '../../../src/storage/engine/index.js';
import { dataRange, orderedIndexRange } from '../../../src/storage/state-machine/records/keys.js';
import { nextPairs } from '../../support/storage/engine-calls.js';
import type { ViolationLog } from './violations.js';

const pageSize = 500;

type RangeChecksum = { readonly pairs: number; readonly hash: string };

async function digestOf(engine: Engine, range: EngineRange): Promise<RangeChecksum> {
  const hash = createHash('sha256');
  const iterator = engine.iterate(range);
  const lengthHeader = Buffer.alloc(8);
  let count = 0;
  for (;;) {
    const pairs = await nextPairs(iterator, pageSize);
    if (pairs.length === 0) break;
    for (const [key, value] of pairs) {
      lengthHeader.writeUInt32BE(key.length, 0);
      lengthHeader.writeUInt32BE(value.length, 4);
      hash.update(lengthHeader).update(key).update(value);
    }
    count += pairs.length;
  }
  await new Promise<void>((resolve) => iterator.close(resolve));
  return { pairs: count, hash: hash.digest('hex') };
}

/** What is compared: the data of every shard in every bucket, and every bucket's index. */
function* comparedRanges({
  shards,
  buckets,
}: ClusterMap): Generator<{ readonly label: string; readonly range: EngineRange }> {
  for (const { id, name } of buckets) {
    for (const shard of shards) {
      yield { label: `shard ${shard.id}, bucket ${name}`, range: dataRange(id, shard.arcStart, shard.arcEnd) };
    }
    yield { label: `index of bucket ${name}`, range: orderedIndexRange(id, Buffer.alloc(0), undefined) };
  }
}

export type ReplicaComparison = { readonly ranges: number; readonly pairs: number };

/** Every node has a replica of every shard here. */
export async function compareReplicas(
  dataDirectory: string,
  nodeIds: readonly string[],
  map: ClusterMap,
  violations: ViolationLog,
): Promise<ReplicaComparison> {
  const engines = nodeIds.map((id) => openEngine('rocksdb', join(dataDirectory, id, 'state')));
  await Promise.all(engines.map((engine) => engine.open()));
  let comparedCount = 0;
  let pairs = 0;
  try {
    for (const { label, range } of comparedRanges(map)) {
      const digests: RangeChecksum[] = [];
      for (const engine of engines) digests.push(await digestOf(engine, range));
      const [firstDigest] = digests as [RangeChecksum];
      if (digests.some(({ hash }) => hash !== firstDigest.hash)) {
        const descriptions = nodeIds.map(
          (id, index) => `${id} ${digests[index]?.pairs} pairs ${digests[index]?.hash.slice(0, 12)}`,
        );
        violations.add(`${label}: the replicas differ: ${descriptions.join(', ')}`);
      }
      comparedCount++;
      pairs += firstDigest.pairs;
    }
  } finally {
    await Promise.all(engines.map((engine) => engine.close()));
  }
  return { ranges: comparedCount, pairs };
}
