/**
 * Consistent hashing of keys. A key's ring position in [0, 2^32) is the xxh32, with seed 0, of its placement bytes. The
 * file also provides a general 64-bit hash from the same library.
 *
 * Invariant: the position of a key never changes. It is part of every stored key, so the function belongs to the data
 * format: changing it, the seed or the tag rule loses data.
 */
import xxhash from 'xxhash-wasm';
import { assert, maxLoopCopyBytes } from '../../base/index.js';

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

function indexOfOpeningBrace(key: Buffer): number {
  if (key.length > maxLoopCopyBytes) return key.indexOf(openingBrace);
  for (let offset = 0; offset < key.length; offset++) if (key[offset] === openingBrace) return offset;
  return -1;
}

/**
 * Returns the bytes that determine a key's position: its hash tag, which is the text between the first `{` and the next
 * `}`, or the whole key if there is no tag or it is empty. So `{user1}/name` and `{user1}/mail` share a shard.
 */
export function placementBytes(key: Buffer): Buffer {
  const openIndex = indexOfOpeningBrace(key);
  if (openIndex < 0) return key;
  const closeIndex = key.indexOf(closingBrace, openIndex + 1);
  return closeIndex > openIndex + 1 ? key.subarray(openIndex + 1, closeIndex) : key;
}

/**
 * Returns the key up to and including the closing brace of its hash tag. Every key with this prefix has the same
 * position. Returns undefined if the key has no tag.
 */
export function hashTagPrefix(key: Buffer): Buffer | undefined {
  const hashTag = placementBytes(key);
  if (hashTag === key) return undefined;
  return key.subarray(0, hashTag.byteOffset - key.byteOffset + hashTag.length + 1);
}

/** The position of a key on the ring. */
export function ringHash(key: Buffer): number {
  assert(xxh32 !== undefined, 'initHash() has not finished');
  return xxh32(placementBytes(key));
}

/** xxh64, which is the same on every machine. It is not cryptographic: an attacker can find collisions. */
export function hash64(bytes: Uint8Array, seed = 0n): bigint {
  assert(xxh64 !== undefined, 'initHash() has not finished');
  return xxh64(bytes, seed);
}
