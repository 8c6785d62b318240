/**
 * Shrinks a failing history until it is small enough to read. Every step preserves two properties: the rest still
 * fails, and it fails because the whole does (see removal.ts).
 */
import type { Footprint, Model, Recorded } from './model.js';
import { Observers, withoutUnseen } from './removal.js';
import { search } from './search.js';

/** Returns a subset of the operations that is not linearizable either. Stops early after about `maxSteps`. */
export function shrink<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): readonly Operation[] {
  const { footprint } = model;
  if (footprint === undefined) return operations;
  let budget = maxSteps;
  const fails = (part: readonly Operation[]): boolean => {
    if (budget <= 0) return false;
    const { verdict, steps } = search(withoutUnseen(part, model), model, budget);
    budget -= steps + part.length;
    return verdict === 'impossible';
  };
  const { part, originals } = shortestPrefix(operations, footprint, fails);
  const few = removeInChunks(withoutUnseen(part, model), footprint, fails);
  // Cutting the history to a prefix made some outcomes unknown. Restoring the recorded ones can only rule out more
  // orders.
  return few.map((operation) => originals.get(operation) ?? operation);
}

/**
 * The earliest timestamp at which the history's prefix fails, as far as `maxSteps` per prefix can show. Undefined if
 * none is found.
 */
export function earliestFailure<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): number | undefined {
  const fails = (part: readonly Operation[]): boolean =>
    search(withoutUnseen(part, model), model, maxSteps).verdict === 'impossible';
  return model.footprint && shortestPrefix(operations, model.footprint, fails).end;
}

type Fails<Operation> = (part: readonly Operation[]) => boolean;
type Prefix<Operation> = {
  readonly part: readonly Operation[];
  readonly originals: Map<Operation, Operation>;
  readonly end?: number;
};

/** Finds the shortest failing prefix by binary search. A prefix of a linearizable history is linearizable. */
function shortestPrefix<State, Operation extends Recorded>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  fails: Fails<Operation>,
): Prefix<Operation> {
  const stamps = operations.map(({ completed }) => completed).filter(Number.isFinite);
  stamps.sort((a, b) => a - b);
  let best: Prefix<Operation> = { part: operations, originals: new Map() };
  let [low, high] = [0, stamps.length - 1];
  while (low <= high) {
    const middle = (low + high) >> 1;
    const end = stamps[middle] as number;
    const prefix = cut(operations, end, footprint);
    if (fails(prefix.part)) {
      best = { ...prefix, end };
      high = middle - 1;
    } else low = middle + 1;
  }
  return best;
}

/**
 * The history as known at `stamp`. A write that had not returned by then becomes unknown, and such a read is dropped.
 */
function cut<State, Operation extends Recorded>(
  operations: readonly Operation[],
  stamp: number,
  footprint: Footprint<State, Operation>,
): Prefix<Operation> {
  const part: Operation[] = [];
  const originals = new Map<Operation, Operation>();
  for (const operation of operations) {
    if (operation.invoked > stamp) continue;
    if (operation.completed <= stamp) part.push(operation);
    else if (footprint.leaves(operation.input, operation.output).length > 0) {
      const open: Operation = { ...operation, completed: Number.POSITIVE_INFINITY, output: { kind: 'unknown' } };
      originals.set(open, operation);
      part.push(open);
    }
  }
  return { part, originals };
}

/**
 * Delta debugging: removes chunks of operations together with their observers, halving the chunk size until no single
 * operation can be removed.
 */
function removeInChunks<State, Operation extends Recorded>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  fails: Fails<Operation>,
): readonly Operation[] {
  let left = [...operations].sort((a, b) => a.invoked - b.invoked);
  for (let size = Math.ceil(left.length / 2); ; ) {
    const before = left.length;
    for (let start = 0; start < left.length; ) {
      const chunk = Array.from({ length: Math.min(size, left.length - start) }, (_, offset) => start + offset);
      const gone = new Observers(left, footprint).closure(chunk);
      const rest = left.filter((_, at) => !gone.has(at));
      if (fails(rest)) left = rest;
      else start += size;
    }
    if (size > 1) size = Math.ceil(size / 2);
    else if (left.length === before) return left;
  }
}
