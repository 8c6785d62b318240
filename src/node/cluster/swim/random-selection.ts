/** Random selection from a seedable source. */
import { type Random, randomBetween } from '../../../base/index.js';

/** A random number in [0, 1). */
export const randomFraction = (random: Random): number => random.nextU32() / 2 ** 32;

export function pickOne<T>(random: Random, choices: readonly T[]): T | undefined {
  return choices.length === 0 ? undefined : choices[randomBetween(random, 0, choices.length - 1)];
}

/** Picks up to `count` distinct elements in random order (a partial Fisher-Yates shuffle). */
export function pickSome<T>(random: Random, choices: readonly T[], count: number): readonly T[] {
  const pool = [...choices];
  const pickCount = Math.min(count, pool.length);
  for (let index = 0; index < pickCount; index++) {
    const swapIndex = randomBetween(random, index, pool.length - 1);
    [pool[index], pool[swapIndex]] = [pool[swapIndex] as T, pool[index] as T];
  }
  return pool.slice(0, pickCount);
}

export const shuffled = <T>(random: Random, choices: readonly T[]): readonly T[] =>
  pickSome(random, choices, choices.length);
