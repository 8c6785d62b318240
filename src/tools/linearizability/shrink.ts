/**
 * Shrinks a failing history until it is small enough to read. Every step preserves two properties: the rest still
 * fails, and it fails because the whole does (see removal.ts).
 */
import type { Footprint, Model, TimedOperation } from './model.js';
import { ObserverIndex, withoutUnobserved } from './removal.js';
import { search } from './search.js';

/** Returns a subset of the operations that is not linearizable either. Stops early after about `maxSteps`. */
export function shrink<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): readonly Operation[] {
  const { footprint } = model;
  if (footprint === undefined) return operations;
  let budget = maxSteps;
  const fails = (subset: readonly Operation[]): boolean => {
    if (budget <= 0) return false;
    const { verdict, steps } = search(withoutUnobserved(subset, model), model, budget);
    budget -= steps + subset.length;
    return verdict === 'impossible';
  };
  const { subset, originals } = shortestPrefix(operations, footprint, fails);
  const minimalOperations = removeInChunks(withoutUnobserved(subset, model), footprint, fails);
  // Cutting the history to a prefix made some outcomes unknown. Restoring the recorded ones can only rule out more
  // orders.
  return minimalOperations.map((operation) => originals.get(operation) ?? operation);
}

/**
 * The earliest timestamp at which the history's prefix fails, as far as `maxSteps` per prefix can show. Undefined if
 * none is found.
 */
export function earliestFailure<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): number | undefined {
  const fails = (subset: readonly Operation[]): boolean =>
    search(withoutUnobserved(subset, model), model, maxSteps).verdict === 'impossible';
  return model.footprint && shortestPrefix(operations, model.footprint, fails).endTime;
}

type FailsPredicate<Operation> = (subset: readonly Operation[]) => boolean;
type Prefix<Operation> = {
  readonly subset: readonly Operation[];
  readonly originals: Map<Operation, Operation>;
  readonly endTime?: number;
};

/** Finds the shortest failing prefix by binary search. A prefix of a linearizable history is linearizable. */
function shortestPrefix<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  fails: FailsPredicate<Operation>,
): Prefix<Operation> {
  const timestamps = operations.map(({ completed }) => completed).filter(Number.isFinite);
  timestamps.sort((a, b) => a - b);
  let best: Prefix<Operation> = { subset: operations, originals: new Map() };
  let [low, high] = [0, timestamps.length - 1];
  while (low <= high) {
    const middle = (low + high) >> 1;
    const endTime = timestamps[middle] as number;
    const prefix = prefixAt(operations, endTime, footprint);
    if (fails(prefix.subset)) {
      best = { ...prefix, endTime };
      high = middle - 1;
    } else low = middle + 1;
  }
  return best;
}

/**
 * The history as known at `timestamp`. A write that had not returned by then becomes unknown, and such a read is dropped.
 */
function prefixAt<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  timestamp: number,
  footprint: Footprint<State, Operation>,
): Prefix<Operation> {
  const subset: Operation[] = [];
  const originals = new Map<Operation, Operation>();
  for (const operation of operations) {
    if (operation.invoked > timestamp) continue;
    if (operation.completed <= timestamp) subset.push(operation);
    else if (footprint.writeSet(operation.input, operation.output).length > 0) {
      const unresolved: Operation = { ...operation, completed: Number.POSITIVE_INFINITY, output: { kind: 'unknown' } };
      originals.set(unresolved, operation);
      subset.push(unresolved);
    }
  }
  return { subset, originals };
}

/**
 * Delta debugging: removes chunks of operations together with their observers, halving the chunk size until no single
 * operation can be removed.
 */
function removeInChunks<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  fails: FailsPredicate<Operation>,
): readonly Operation[] {
  let remaining = [...operations].sort((a, b) => a.invoked - b.invoked);
  for (let chunkSize = Math.ceil(remaining.length / 2); ;) {
    const previousLength = remaining.length;
    for (let start = 0; start < remaining.length;) {
      const chunk = Array.from(
        { length: Math.min(chunkSize, remaining.length - start) },
        (_, offset) => start + offset,
      );
      const removed = new ObserverIndex(remaining, footprint).closure(chunk);
      const candidate = remaining.filter((_, index) => !removed.has(index));
      if (fails(candidate)) remaining = candidate;
      else start += chunkSize;
    }
    if (chunkSize > 1) chunkSize = Math.ceil(chunkSize / 2);
    else if (remaining.length === previousLength) return remaining;
  }
}
