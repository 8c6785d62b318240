/** Multi-key writes, of which some may fail. */
import {
  describeValue,
  type Happened,
  markIdempotent,
  RingraftError,
  retryableWithRequestId,
  shareAcrossCopies,
} from '../../base/index.js';
import { abortedError, type Settled } from '../../protocol/calls/index.js';
import { type ErrorContext, withRefusal } from '../core/index.js';

/**
 * Some writes of a call failed. `outcomes` has one entry per key, in request order. `code` is that of the first
 * failure.
 */
export class PartlyFailedError<Result = unknown> extends RingraftError {
  static {
    shareAcrossCopies(PartlyFailedError, 'PartlyFailedError');
  }

  constructor(
    firstError: RingraftError,
    failed: number,
    readonly outcomes: readonly Settled<Result>[],
  ) {
    super(firstError.code, `${failed} of ${outcomes.length} writes failed; first error: ${firstError.message}`, {
      happened: happenedOf(outcomes),
      fields: firstError.fields,
      cause: firstError,
    });
  }
}

const happenedOf = (outcomes: readonly Settled<unknown>[]): Happened =>
  outcomes.every((outcome) => !outcome.ok && outcome.error instanceof RingraftError && outcome.error.happened === 'no')
    ? 'no'
    : 'unknown';

/**
 * Encodes each item before it takes the next, because a generator may reuse it.
 * It refuses text and bytes, which are iterable too, and other objects, which
 * `Array.from` would turn into an empty list.
 */
export function encodeAll<Item, Encoded>(
  items: Iterable<Item>,
  argumentName: string,
  encode: (item: Item) => Encoded,
): Encoded[] {
  const isIterable = typeof items === 'object' && items !== null && Symbol.iterator in items;
  if (isIterable && !ArrayBuffer.isView(items)) return Array.from(items, encode);
  throw new RingraftError(
    'BAD_REQUEST',
    `${argumentName} must be an array or another iterable, not ${describeValue(items)}`,
  );
}

/** Returns the results, or throws unless all operations succeeded. */
export function unwrapOutcomes<Result>(
  outcomes: readonly Settled<Result>[],
  requestId?: string,
  signal?: AbortSignal,
  { events }: ErrorContext = {},
): Result[] {
  const results: Result[] = [];
  const errors: Error[] = [];
  for (const outcome of outcomes) {
    if (outcome.ok) results.push(outcome.result);
    else errors.push(outcome.error);
  }
  const [firstError] = errors;
  if (firstError === undefined) return results;
  if (signal?.aborted) throw retryableWithRequestId(abortedError(signal, happenedOf(outcomes)), requestId);
  if (!(firstError instanceof RingraftError)) throw firstError;
  const markedOutcomes = outcomes.map((outcome) =>
    outcome.ok ? outcome : { ...outcome, error: retryableWithRequestId(withRefusal(outcome.error, events), requestId) },
  );
  const error = new PartlyFailedError(firstError, errors.length, markedOutcomes);
  throw requestId === undefined ? error : markIdempotent(error);
}
