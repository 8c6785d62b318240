/** The random choices of a run, determined only by its seed. */
import { type Random, randomBetween, seededRandom } from '../../../../../src/base/index.js';

export class Chances {
  readonly random: Random;

  constructor(seed: number) {
    this.random = seededRandom(seed);
  }

  pick<T>(list: readonly T[]): T {
    return list[randomBetween(this.random, 0, list.length - 1)] as T;
  }

  of(percent: number): boolean {
    return randomBetween(this.random, 1, 100) <= percent;
  }

  /** Draws one item, with a probability proportional to its weight. */
  draw<T>(weights: readonly (readonly [T, number])[]): T | undefined {
    const sum = weights.reduce((all, [, weight]) => all + weight, 0);
    let left = randomBetween(this.random, 0, sum - 1);
    for (const [one, weight] of weights) {
      left -= weight;
      if (left < 0) return one;
    }
    return undefined;
  }
}
