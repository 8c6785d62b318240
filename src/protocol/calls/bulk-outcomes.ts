/** Collects the outcomes of a multi-key call, in the order of its operations. */
import { isRingraftError } from '../../base/index.js';
import type { OutcomeCallback } from './key-call.js';
import { isBucketGone } from './results.js';
import type { Settled } from './types.js';

/** Returns the error with which a multi-key call is rejected as a whole, if any. */
export type BulkErrorFinder = (outcomes: readonly Settled<unknown>[]) => Error | undefined;

export class BulkOutcomes<T> {
  /** Rejects if the bucket does not exist. */
  readonly promise: Promise<Settled<T>[]>;
  submittedMs: number | undefined = undefined;
  private readonly outcomes: Settled<T>[];
  private finish: () => void = () => {};

  constructor(
    private unsettledCount: number,
    findBulkError: BulkErrorFinder = findMissingBucketError,
  ) {
    this.outcomes = new Array<Settled<T>>(unsettledCount);
    this.promise = new Promise((resolve, reject) => {
      this.finish = () => {
        const bulkError = findBulkError(this.outcomes);
        if (bulkError === undefined) resolve(this.outcomes);
        else reject(bulkError);
      };
    });
    if (unsettledCount === 0) this.finish();
  }

  readonly onResult: OutcomeCallback<T> = (result, index) => this.settle(index, { ok: true, result });
  readonly onError: OutcomeCallback<Error> = (error, index) => this.settle(index, { ok: false, error });

  private settle(index: number, outcome: Settled<T>): void {
    this.outcomes[index] = outcome;
    if (--this.unsettledCount === 0) this.finish();
  }
}

/** The NOT_FOUND error of the bucket, if all operations failed with it, apart from invalid ones. */
function findMissingBucketError(outcomes: readonly Settled<unknown>[]): Error | undefined {
  let bulkError: Error | undefined;
  for (const outcome of outcomes) {
    if (outcome.ok) return undefined;
    if (isBucketGone(outcome.error)) bulkError ??= outcome.error;
    else if (!isRingraftError(outcome.error, 'BAD_REQUEST') || outcome.error.happened !== 'no') return undefined;
  }
  return bulkError;
}
