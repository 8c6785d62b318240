/** Retries a request after transient errors, with exponential backoff, until it succeeds. */
import { Backoff, isRingraftError, pauseUnlessAborted, type RingraftError, type Runtime } from '../../../base/index.js';
import { isTransient } from '../timeouts.js';
import type { LongPolls } from './long-polls.js';

const backoff = new Backoff(50, 1000);
/** The number of failures in a row at which `onFailing` is called. With their pauses, they take about a second. */
const failuresBeforeReport = 5;

export type RetryDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly longPolls: LongPolls;
  /** Called when a request has failed several times in a row. */
  readonly onFailing?: (error: RingraftError, bucket?: string) => void;
};

export class Retry {
  /** The number of failures in a row. */
  consecutiveFailures = 0;
  /** The last of these failures. */
  lastFailure: RingraftError | undefined;

  constructor(
    private readonly deps: RetryDeps,
    private readonly bucket?: string,
  ) {}

  /** Rejects on a final error, and once the signal is aborted or the client is closed. */
  async run<Result>(signal: AbortSignal, attempt: () => Promise<Result>): Promise<Result> {
    const { clock, random, longPolls, onFailing } = this.deps;
    for (let retries = 0; ; retries++) {
      try {
        const result = await attempt();
        this.consecutiveFailures = 0;
        this.lastFailure = undefined;
        return result;
      } catch (error) {
        if (signal.aborted || longPolls.isClosed || !isRingraftError(error) || !isTransient(error)) throw error;
        this.lastFailure = error;
        if (retries > 0) longPolls.reviewServer();
        if (++this.consecutiveFailures === failuresBeforeReport) onFailing?.(error, this.bucket);
      }
      await pauseUnlessAborted(clock, backoff.equalJitterMs(random, retries), signal);
    }
  }
}
