/** Random selection from a seedable source. */
import { type Random, randomBetween } from '../../../base/index.js';

/** A random number in [0, 1). */
export const fraction = (random: Random): number => random.nextU32() / 2 ** 32;

export function pickOne<T>(random: Random, choices: readonly T[]): T | undefined {
  return choices.length === 0 ? undefined : choices[randomBetween(random, 0, choices.length - 1)];
}

/** Picks up to `count` distinct elements in random order (a partial Fisher-Yates shuffle). */
export function pickSome<T>(random: Random, choices: readonly T[], count: number): readonly T[] {
  const rest = [...choices];
  const chosen = Math.min(count, rest.length);
  for (let at = 0; at < chosen; at++) {
    const other = randomBetween(random, at, rest.length - 1);
    [rest[at], rest[other]] = [rest[other] as T, rest[at] as T];
  }
  return rest.slice(0, chosen);
}

export const shuffled = <T>(random: Random, choices: readonly T[]): readonly T[] =>
  pickSome(random, choices, choices.length);
