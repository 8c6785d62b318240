/** The records of a load: keys numbered from `prefix/000000000`, and random, incompressible values. */
import type { Random } from '../../base/index.js';

const keyDigits = 9;

export const numberedKey = (prefix: string, number: number): string =>
  `${prefix}/${String(number).padStart(keyDigits, '0')}`;

export function randomValue(length: number, random: Random): Buffer {
  const bytes = Buffer.alloc(length);
  for (let index = 0; index < length; index++) bytes[index] = random.nextU32() & 0xff;
  return bytes;
}
