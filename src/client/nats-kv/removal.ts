/** A delete with wildcards, `purgeBucket` or `purgeDeletes`: one request for each key. */
import { afterEffect, isRingraftError } from '../../base/index.js';
import { JetStreamApiError } from './errors.js';

const deletionsAtATime = 100;

/** Rejects with the first failure, which says `happened: no` only if no key was removed. */
export async function removeAll<Key>(
  keys: AsyncIterable<Key> | Iterable<Key>,
  remove: (key: Key) => Promise<unknown>,
): Promise<void> {
  const failures: unknown[] = [];
  let begun = 0;
  let removing: Promise<unknown>[] = [];
  try {
    for await (const key of keys) {
      begun++;
      removing.push(remove(key).catch((error: unknown) => failures.push(error)));
      if (removing.length < deletionsAtATime) continue;
      await Promise.all(removing);
      removing = [];
      if (failures.length > 0) break;
    }
  } catch (error) {
    // The listing failed. It counts as one more request.
    begun++;
    failures.push(error);
  }
  await Promise.all(removing);
  if (failures.length === 0) return;
  const [first] = failures;
  const isNothingDone = failures.length === begun && failures.every(isRefusal);
  if (isNothingDone || !(first instanceof JetStreamApiError)) throw first;
  const cause = afterEffect(first.cause, 'some keys may have been removed');
  throw isRingraftError(cause) ? new JetStreamApiError(cause) : first;
}

const isRefusal = (error: unknown): boolean => error instanceof JetStreamApiError && error.api_error.happened === 'no';
