/** The hash function for keys in this process's hash tables. */
import { randomInt } from 'node:crypto';
import type { BucketId } from '../../../base/index.js';

/** The greatest prime below 2^26: a product of two numbers below it is an integer that a double holds exactly. */
const prime = 67_108_859;
/**
 * The ring hash is public, and collisions are easy to construct. To prevent hash flooding, this hash is a polynomial in
 * the key's bytes, evaluated at a secret random point.
 */
const secret = randomInt(2 ** 24, prime);

export function hashOf(bucketId: BucketId, key: Buffer, start = 0, end = key.length): number {
  let sum = bucketId + end - start;
  let at = start;
  for (; at + 1 < end; at += 2) {
    const next = sum * secret + (((key[at] as number) << 8) | (key[at + 1] as number));
    sum = next - Math.floor(next / prime) * prime;
  }
  if (at < end) {
    const next = sum * secret + (key[at] as number);
    sum = next - Math.floor(next / prime) * prime;
  }
  const hash = Math.imul(sum ^ (sum >>> 13), 0x85eb_ca6b);
  return hash ^ (hash >>> 15);
}
