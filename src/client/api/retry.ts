/** Retries a request after transient errors, with exponential backoff, until it succeeds. */
import {
  Backoff,
  type Clock,
  isRingraftError,
  pauseUnlessAborted,
  type Random,
  type RingraftError,
} from '../../base/index.js';
import type { LongPolls } from './long-polls.js';
import { isPassing } from './times.js';

const backoff = new Backoff(50, 1000);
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
    for (let retries = 0; ; retries++) {
      try {
        const answer = await ask();
        this.failures = 0;
        return answer;
      } catch (error) {
        if (signal.aborted || waiting.isClosed || !isRingraftError(error) || !isPassing(error)) throw error;
        if (++this.failures === worthTelling) onFailing?.(error);
      }
      await pauseUnlessAborted(clock, backoff.equalJitterMs(random, retries), signal);
    }
  }
}
