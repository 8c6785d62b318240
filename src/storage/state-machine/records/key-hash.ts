/** The hash function for keys in this process's hash tables. */
import { randomInt } from 'node:crypto';
import type { BucketId } from '../../../base/index.js';

/** The greatest prime below 2^26: a product of two numbers below it is an integer that a double holds exactly. */
const prime = 67_108_859;
/**
 * The ring hash is public, and collisions are easy to construct. To prevent hash flooding, this hash is a polynomial in
 * the key's bytes, evaluated at a secret random point.
 */
const secretPoint = randomInt(2 ** 24, prime);

export function hashKey(bucketId: BucketId, key: Buffer, start = 0, end = key.length): number {
  let sum = bucketId + end - start;
  let offset = start;
  for (; offset + 1 < end; offset += 2) {
    const product = sum * secretPoint + (((key[offset] as number) << 8) | (key[offset + 1] as number));
    sum = product - Math.floor(product / prime) * prime;
  }
  if (offset < end) {
    const product = sum * secretPoint + (key[offset] as number);
    sum = product - Math.floor(product / prime) * prime;
  }
  const hash = Math.imul(sum ^ (sum >>> 13), 0x85eb_ca6b);
  return hash ^ (hash >>> 15);
}
