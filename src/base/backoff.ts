/**
 * Exponential backoff with full jitter for retries after contention, so that the same contenders do not collide again.
 */
import { type Clock, pause } from './clock.js';
import { type Random, randomBetween } from './random.js';

const firstMs = 4;
const maxMs = 200;

export class Backoff {
  /** The upper limit of the next pause. */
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
