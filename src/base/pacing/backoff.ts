/** Exponential backoff: a delay that doubles with each retry, up to a maximum. `retries` counts from 0. */
import { type Random, randomBetween } from '../random.js';

export class Backoff {
  constructor(
    private readonly initialDelayMs: number,
    private readonly maxDelayMs: number,
  ) {}

  /** The delay without jitter. */
  delayMs(retries: number): number {
    return Math.min(this.maxDelayMs, this.initialDelayMs * 2 ** retries);
  }

  /** Between half the delay and all of it, so that clients refused together do not retry together. */
  equalJitterMs(random: Random, retries: number): number {
    const delayMs = this.delayMs(retries);
    return randomBetween(random, Math.ceil(delayMs / 2), delayMs);
  }

  /** Between 0 and the delay, so that the same contenders do not collide again. */
  fullJitterMs(random: Random, retries: number): number {
    return randomBetween(random, 0, this.delayMs(retries));
  }
}
