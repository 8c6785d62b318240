/** A delete with wildcards, `purgeBucket` or `purgeDeletes`: one request for each key. */
import { isError, isRingraftError, type RingraftError, withUnknownOutcome } from '../../base/index.js';
import { JetStreamApiError } from './errors.js';

const maxConcurrentDeletions = 100;

/** Rejects with the first failure, which says `happened: no` only if no key was removed. */
export async function removeAll<Key>(
  keys: AsyncIterable<Key> | Iterable<Key>,
  remove: (key: Key) => Promise<unknown>,
): Promise<void> {
  const failures: unknown[] = [];
  let startedCount = 0;
  let pendingRemovals: Promise<unknown>[] = [];
  try {
    for await (const key of keys) {
      startedCount++;
      pendingRemovals.push(remove(key).catch((error: unknown) => failures.push(error)));
      if (pendingRemovals.length < maxConcurrentDeletions) continue;
      await Promise.all(pendingRemovals);
      pendingRemovals = [];
      if (failures.length > 0) break;
    }
  } catch (error) {
    // The listing failed. It counts as one more request.
    startedCount++;
    failures.push(error);
  }
  await Promise.all(pendingRemovals);
  if (failures.length === 0) return;
  const [firstFailure] = failures;
  const isNothingDone = failures.length === startedCount && failures.every(isRefusal);
  if (isNothingDone || !isError(firstFailure) || !isRingraftError(firstFailure.cause)) throw firstFailure;
  const cause = withUnknownOutcome(firstFailure.cause, 'some keys may have been removed') as RingraftError;
  // Any other error is the NATS client's timeout, which keeps its class.
  throw firstFailure instanceof JetStreamApiError
    ? new JetStreamApiError(cause)
    : Object.assign(firstFailure, { cause });
}

const isRefusal = (error: unknown): boolean =>
  isError(error) && isRingraftError(error.cause) && error.cause.happened === 'no';
