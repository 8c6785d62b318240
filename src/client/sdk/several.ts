/** Writes of several keys, of which some may fail. */
import { described, RingraftError } from '../../base/index.js';
import type { Settled } from '../direct/index.js';

/** Some writes of a call failed. `outcomes` has one for each key, in the order asked; `code` is that of the first that failed. */
export class PartlyFailedError<Result = unknown> extends RingraftError {
  constructor(
    first: RingraftError,
    failed: number,
    readonly outcomes: readonly Settled<Result>[],
  ) {
    const isNothingDone = outcomes.every(({ ok, ...rest }) => !ok && happenedOf(rest) === 'no');
    super(first.code, `${failed} of ${outcomes.length} writes failed, the first: ${first.message}`, {
      happened: isNothingDone ? 'no' : 'unknown',
      fields: first.fields,
      cause: first,
    });
  }
}

const happenedOf = (outcome: object): unknown =>
  'error' in outcome && outcome.error instanceof RingraftError ? outcome.error.happened : 'unknown';

/** Text and bytes are iterable too, and `Array.from` makes an empty list of any other object: neither is a list of keys. */
export function listOf<Item>(items: Iterable<Item>, what: string): Item[] {
  const isIterable = typeof items === 'object' && items !== null && Symbol.iterator in items;
  if (isIterable && !ArrayBuffer.isView(items)) return Array.from(items);
  throw new RingraftError('BAD_REQUEST', `${what} are a list or another iterable, not ${described(items)}`);
}

/** What came of each; throws unless all succeeded. */
export function allOf<Result>(outcomes: readonly Settled<Result>[]): Result[] {
  const results: Result[] = [];
  const errors: Error[] = [];
  for (const outcome of outcomes) {
    if (outcome.ok) results.push(outcome.result);
    else errors.push(outcome.error);
  }
  const [first] = errors;
  if (first === undefined) return results;
  if (!(first instanceof RingraftError)) throw first;
  throw new PartlyFailedError(first, errors.length, outcomes);
}
