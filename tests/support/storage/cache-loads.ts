/**
 * Seeded cache workloads, and the hit rates of the product's caches on them. A key is written after a miss
 * (cache-aside).
 */
import { bucketId, seededRandom } from '../../../src/base/index.js';
import type { EvictionPolicy } from '../../../src/protocol/wire/index.js';
import { EvictionOrder } from '../../../src/storage/state-machine/index.js';
import { dataKey, dataKeyBytes } from '../../../src/storage/state-machine/records/keys.js';
import { recordBytes } from '../../../src/storage/state-machine/values/value-arena.js';
import { ValueTable } from '../../../src/storage/state-machine/values/value-table.js';

export type CacheLoadSize = { readonly keys: number; readonly requests: number; readonly seed: number };

/** The numbers of the requested keys, in order. */
type KeySequence = Uint32Array;

/** The key of rank n is requested in proportion to n^-exponent. */
function zipfian({ keys, requests, seed }: CacheLoadSize, exponent: number): KeySequence {
  const random = seededRandom(seed);
  const cumulativeWeights = new Float64Array(keys);
  let sum = 0;
  for (let rank = 0; rank < keys; rank++) {
    sum += (rank + 1) ** -exponent;
    cumulativeWeights[rank] = sum;
  }
  return new Uint32Array(requests).map(() => {
    const drawnWeight = (random.nextU32() / 2 ** 32) * sum;
    let low = 0;
    for (let high = keys - 1; low < high;) {
      const middle = (low + high) >>> 1;
      if ((cumulativeWeights[middle] as number) < drawnWeight) low = middle + 1;
      else high = middle;
    }
    return low;
  });
}

const defaultExponent = 0.99;
const phases = 20;

export const cacheLoads = {
  zipfian: (size: CacheLoadSize): KeySequence => zipfian(size, defaultExponent),
  /** The last third of each phase requests keys that are never requested again. */
  scanning(size: CacheLoadSize): KeySequence {
    const phaseLength = size.requests / phases;
    return zipfian(size, defaultExponent).map((key, at) =>
      at % phaseLength < (2 * phaseLength) / 3 ? key : size.keys + at,
    );
  },
  /** Each phase has different hot keys. */
  shifting(size: CacheLoadSize): KeySequence {
    const step = Math.floor(size.keys / phases);
    const shiftKey = (key: number, at: number): number => key + step * Math.floor((at * phases) / size.requests);
    return zipfian(size, defaultExponent).map((key, at) => shiftKey(key, at) % size.keys);
  },
} as const;

/** `requestKey` returns whether the request was a hit. The first fifth warms the cache and does not count. */
function hitRate(requests: KeySequence, requestKey: (key: Buffer) => boolean): number {
  const warmUpCount = Math.floor(requests.length / 5);
  const key = Buffer.alloc(4);
  let hits = 0;
  for (let at = 0; at < requests.length; at++) {
    key.writeUInt32BE(requests[at] as number);
    if (requestKey(key) && at >= warmUpCount) hits++;
  }
  return hits / (requests.length - warmUpCount);
}

/** The hit rate of one shard of a bucket with a capacity of `capacity` keys, evicting as its leader would. */
export function hitRateOfBucket(policy: EvictionPolicy, requests: KeySequence, capacity: number): number {
  let keyCount = 0;
  const order = new EvictionOrder(policy, Number.POSITIVE_INFINITY, () => keyCount);
  return hitRate(requests, (key) => {
    const keyInfo = { key, revision: 1, bytes: 1 };
    if (order.has(key)) {
      order.recordRead(keyInfo);
      return true;
    }
    if (keyCount < capacity) keyCount++;
    else order.takeVictim();
    order.recordWrite(keyInfo);
    return false;
  });
}

/**
 * The hit rate of a partition of a node's memory cache, sized for `capacity` records. Without a policy it evicts like the
 * shared cache.
 */
export function hitRateOfMemory(policy: EvictionPolicy | undefined, requests: KeySequence, capacity: number): number {
  const bucket = bucketId(1);
  const encoded = Buffer.alloc(500);
  const table = new ValueTable(2 * capacity * recordBytes(dataKeyBytes(Buffer.alloc(4)), encoded.length), () => 0);
  table.setShares(new Map([[bucket, 0.5]]));
  if (policy !== undefined) table.setPolicies(new Map([[bucket, policy]]));
  return hitRate(requests, (key) => {
    const reference = table.find(bucket, key);
    if (reference === 0) table.cacheFromEngine(dataKey(bucket, 0, key), encoded);
    else table.markUsed(reference);
    return reference !== 0;
  });
}
