/** Chooses the slots of keys in tables of this process. */
import { randomInt } from 'node:crypto';
import type { BucketId } from '../../../base/index.js';

/** The greatest prime below 2^26: a product of two numbers below it is an integer that a double holds exactly. */
const prime = 67_108_859;
/**
 * Where keys lie on the ring is no secret, and keys that lie at one place are soon made. So that nobody can make keys that all meet
 * in one slot, what chooses the slot is a polynomial in the key's bytes, at a place that this process alone knows.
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
