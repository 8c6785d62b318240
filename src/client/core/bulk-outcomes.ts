/** Collects the outcomes of a multi-key call, in the order of its operations. */
import { isRingraftError } from '../../base/index.js';
import type { Settle } from './key-call.js';
import { isGone } from './results.js';
import type { Settled } from './types.js';

/** Returns the error with which a multi-key call is rejected as a whole, if any. */
export type BulkErrorIn = (outcomes: readonly Settled<unknown>[]) => Error | undefined;

export class BulkOutcomes<T> {
  /** Rejects if the bucket does not exist. */
  readonly all: Promise<Settled<T>[]>;
  submittedMs: number | undefined = undefined;
  private readonly outcomes: Settled<T>[];
  private finish: () => void = () => {};

  constructor(
    private remaining: number,
    errorIn: BulkErrorIn = missingBucket,
  ) {
    this.outcomes = new Array<Settled<T>>(remaining);
    this.all = new Promise((resolve, reject) => {
      this.finish = () => {
        const missing = errorIn(this.outcomes);
        if (missing === undefined) resolve(this.outcomes);
        else reject(missing);
      };
    });
    if (remaining === 0) this.finish();
  }

  readonly onResult: Settle<T> = (result, index) => this.settle(index, { ok: true, result });
  readonly onError: Settle<Error> = (error, index) => this.settle(index, { ok: false, error });

  private settle(index: number, outcome: Settled<T>): void {
    this.outcomes[index] = outcome;
    if (--this.remaining === 0) this.finish();
  }
}

/** The NOT_FOUND error of the bucket, if all operations failed with it, apart from invalid ones. */
function missingBucket(outcomes: readonly Settled<unknown>[]): Error | undefined {
  let missing: Error | undefined;
  for (const outcome of outcomes) {
    if (outcome.ok) return undefined;
    if (isGone(outcome.error)) missing ??= outcome.error;
    else if (!isRingraftError(outcome.error, 'BAD_REQUEST') || outcome.error.happened !== 'no') return undefined;
  }
  return missing;
}
