/** Rests between the tries of who stands in somebody's way: random, up to a time that doubles, so that the same do not meet again. */
import { type Clock, pause } from './clock.js';
import { type Random, randomBetween } from './random.js';

const firstMs = 4;
const maxMs = 200;

export class Backoff {
  /** Of the next one. */
  longestMs = firstMs;

  constructor(
    private readonly clock: Clock,
    private readonly random: Random,
  ) {}

  async rest(): Promise<void> {
    const restMs = randomBetween(this.random, 0, this.longestMs);
    this.longestMs = Math.min(2 * this.longestMs, maxMs);
    await pause(this.clock, restMs);
  }
}
