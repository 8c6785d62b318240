/** Multi-key writes, of which some may fail. */
import { described, type Happened, markIdempotent, RingraftError, underRequestId } from '../../base/index.js';
import { abortedError, type Settled } from '../core/index.js';

/**
 * Some writes of a call failed. `outcomes` has one entry per key, in request order. `code` is that of the first
 * failure.
 */
export class PartlyFailedError<Result = unknown> extends RingraftError {
  constructor(
    first: RingraftError,
    failed: number,
    readonly outcomes: readonly Settled<Result>[],
  ) {
    super(first.code, `${failed} of ${outcomes.length} writes failed; first error: ${first.message}`, {
      happened: happenedOf(outcomes),
      fields: first.fields,
      cause: first,
    });
  }
}

const happenedOf = (outcomes: readonly Settled<unknown>[]): Happened =>
  outcomes.every((one) => !one.ok && one.error instanceof RingraftError && one.error.happened === 'no')
    ? 'no'
    : 'unknown';

/**
 * Encodes each item before it takes the next, because a generator may reuse it.
 * It refuses text and bytes, which are iterable too, and other objects, which
 * `Array.from` would turn into an empty list.
 */
export function listOf<Item, Encoded>(items: Iterable<Item>, what: string, encode: (item: Item) => Encoded): Encoded[] {
  const isIterable = typeof items === 'object' && items !== null && Symbol.iterator in items;
  if (isIterable && !ArrayBuffer.isView(items)) return Array.from(items, encode);
  throw new RingraftError('BAD_REQUEST', `${what} must be an array or another iterable, not ${described(items)}`);
}

/** Returns the results, or throws unless all operations succeeded. */
export function allOf<Result>(
  outcomes: readonly Settled<Result>[],
  requestId?: string,
  signal?: AbortSignal,
): Result[] {
  const results: Result[] = [];
  const errors: Error[] = [];
  for (const outcome of outcomes) {
    if (outcome.ok) results.push(outcome.result);
    else errors.push(outcome.error);
  }
  const [first] = errors;
  if (first === undefined) return results;
  if (signal?.aborted) throw underRequestId(abortedError(signal, happenedOf(outcomes)), requestId);
  if (!(first instanceof RingraftError)) throw first;
  if (requestId === undefined) throw new PartlyFailedError(first, errors.length, outcomes);
  const marked = outcomes.map((each) => (each.ok ? each : { ...each, error: underRequestId(each.error, requestId) }));
  throw markIdempotent(new PartlyFailedError(first, errors.length, marked));
}
