/**
 * Seeded cache workloads, and the hit rates of the product's caches on them. A key is written after a miss
 * (cache-aside).
 */
import { bucketId, seededRandom } from '../../src/base/index.js';
import type { EvictionPolicy } from '../../src/protocol/wire/index.js';
import { KeyOrder } from '../../src/storage/state-machine/index.js';
import { dataKey, dataKeyBytes } from '../../src/storage/state-machine/records/keys.js';
import { recordBytes } from '../../src/storage/state-machine/values/value-arena.js';
import { ValueTable } from '../../src/storage/state-machine/values/value-table.js';

export type LoadSize = { readonly keys: number; readonly requests: number; readonly seed: number };

/** The numbers of the requested keys, in order. */
export type Requests = Uint32Array;

/** The key of rank n is requested in proportion to n^-exponent. */
function zipfian({ keys, requests, seed }: LoadSize, exponent: number): Requests {
  const random = seededRandom(seed);
  const upTo = new Float64Array(keys);
  let sum = 0;
  for (let rank = 0; rank < keys; rank++) {
    sum += (rank + 1) ** -exponent;
    upTo[rank] = sum;
  }
  return new Uint32Array(requests).map(() => {
    const drawn = (random.nextU32() / 2 ** 32) * sum;
    let low = 0;
    for (let high = keys - 1; low < high; ) {
      const middle = (low + high) >>> 1;
      if ((upTo[middle] as number) < drawn) low = middle + 1;
      else high = middle;
    }
    return low;
  });
}

const usualExponent = 0.99;
const phases = 20;

export const cacheLoads = {
  zipfian: (size: LoadSize): Requests => zipfian(size, usualExponent),
  /** The last third of each phase requests keys that are never requested again. */
  scanning(size: LoadSize): Requests {
    const phase = size.requests / phases;
    return zipfian(size, usualExponent).map((key, at) => (at % phase < (2 * phase) / 3 ? key : size.keys + at));
  },
  /** Each phase has different hot keys. */
  shifting(size: LoadSize): Requests {
    const step = Math.floor(size.keys / phases);
    const shifted = (key: number, at: number): number => key + step * Math.floor((at * phases) / size.requests);
    return zipfian(size, usualExponent).map((key, at) => shifted(key, at) % size.keys);
  },
} as const;

/** `ask` returns whether the request was a hit. The first fifth warms the cache and does not count. */
function hitRate(requests: Requests, ask: (key: Buffer) => boolean): number {
  const from = Math.floor(requests.length / 5);
  const key = Buffer.alloc(4);
  let hits = 0;
  for (let at = 0; at < requests.length; at++) {
    key.writeUInt32BE(requests[at] as number);
    if (ask(key) && at >= from) hits++;
  }
  return hits / (requests.length - from);
}

/** The hit rate of one shard of a bucket with a capacity of `room` keys, evicting as its leader would. */
export function hitRateOfBucket(policy: EvictionPolicy, requests: Requests, room: number): number {
  let keys = 0;
  const order = new KeyOrder(policy, Number.POSITIVE_INFINITY, () => keys);
  return hitRate(requests, (key) => {
    const sized = { key, revision: 1, bytes: 1 };
    if (order.has(key)) {
      order.noteRead(sized);
      return true;
    }
    if (keys < room) keys++;
    else order.takeVictim();
    order.noteWritten(sized);
    return false;
  });
}

/**
 * The hit rate of a partition of a node's memory cache, sized for `room` records. Without a policy it evicts like the
 * shared cache.
 */
export function hitRateOfMemory(policy: EvictionPolicy | undefined, requests: Requests, room: number): number {
  const bucket = bucketId(1);
  const encoded = Buffer.alloc(500);
  const table = new ValueTable(2 * room * recordBytes(dataKeyBytes(Buffer.alloc(4)), encoded.length), () => 0);
  table.useShares(new Map([[bucket, 0.5]]));
  if (policy !== undefined) table.usePolicies(new Map([[bucket, policy]]));
  return hitRate(requests, (key) => {
    const reference = table.find(bucket, key);
    if (reference === 0) table.fill(dataKey(bucket, 0, key), encoded);
    else table.use(reference);
    return reference !== 0;
  });
}
