/**
 * Where a key lies on the ring: a position in [0, 2^32), xxh32 with seed 0 of its placement bytes. Beside it a longer hash from the same
 * library, of anything.
 *
 * Invariant: the position of a key never changes. It stands in every stored key, so the function is part of the data
 * format: changing it, the seed or the tag rule loses data.
 */
import xxhash from 'xxhash-wasm';
import { assert } from '../../base/index.js';

/** Number of positions on the ring. */
export const ringSize = 0x1_0000_0000;

const openingBrace = 0x7b;
const closingBrace = 0x7d;

let xxh32: ((bytes: Uint8Array, seed?: number) => number) | undefined;
let xxh64: ((bytes: Uint8Array, seed?: bigint) => bigint) | undefined;

/** Loads the hash functions (WebAssembly); once per process, before the first `ringHash`. Idempotent. */
export async function initHash(): Promise<void> {
  if (xxh32 !== undefined) return;
  const { h32Raw, h64Raw } = await xxhash();
  xxh32 = h32Raw;
  xxh64 = h64Raw;
}

/**
 * The bytes that place a key: what stands between the first `{` and the next `}` when that is not empty, else the
 * whole key. So `{user1}/name` and `{user1}/mail` share a shard.
 */
export function placementBytes(key: Buffer): Buffer {
  const open = key.indexOf(openingBrace);
  if (open < 0) return key;
  const close = key.indexOf(closingBrace, open + 1);
  return close > open + 1 ? key.subarray(open + 1, close) : key;
}

/**
 * Up to the end of what stands in braces, where that places the key. Every key that begins with these bytes has the same position. undefined:
 * the whole key places it.
 */
export function placingPrefix(key: Buffer): Buffer | undefined {
  const placing = placementBytes(key);
  if (placing === key) return undefined;
  return key.subarray(0, placing.byteOffset - key.byteOffset + placing.length + 1);
}

/** The position of a key on the ring. */
export function ringHash(key: Buffer): number {
  assert(xxh32 !== undefined, 'initHash() has not finished');
  return xxh32(placementBytes(key));
}

/** xxh64: 64 bits, the same on every machine. No secret: whoever wants two texts with one hash finds them. */
export function hash64(bytes: Uint8Array, seed = 0n): bigint {
  assert(xxh64 !== undefined, 'initHash() has not finished');
  return xxh64(bytes, seed);
}
