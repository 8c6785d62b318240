/** Retries a request after transient errors, with exponential backoff, until it succeeds. */
import {
  type Clock,
  isRingraftError,
  pauseUnlessAborted,
  type Random,
  type RingraftError,
  randomBetween,
} from '../../base/index.js';
import type { LongPolls } from './long-polls.js';
import { isPassing } from './times.js';

const firstPauseMs = 50;
const maxPauseMs = 1000;
/** The number of failures in a row at which `onFailing` is called. With their pauses, they take about a second. */
const worthTelling = 5;

export type RetryParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly waiting: LongPolls;
  /** Called when a request has failed several times in a row. */
  readonly onFailing?: (error: RingraftError) => void;
};

export class Retry {
  /** The number of failures in a row. */
  failures = 0;

  constructor(private readonly parts: RetryParts) {}

  /** Rejects on a final error, and once the signal is aborted or the client is closed. */
  async untilAnswered<Answer>(signal: AbortSignal, ask: () => Promise<Answer>): Promise<Answer> {
    const { clock, random, waiting, onFailing } = this.parts;
    for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(2 * pauseMs, maxPauseMs)) {
      try {
        const answer = await ask();
        this.failures = 0;
        return answer;
      } catch (error) {
        if (signal.aborted || waiting.isClosed || !isRingraftError(error) || !isPassing(error)) throw error;
        if (++this.failures === worthTelling) onFailing?.(error);
      }
      await pauseUnlessAborted(clock, randomBetween(random, Math.ceil(pauseMs / 2), pauseMs), signal);
    }
  }
}
