/**
 * Makes a failing history small enough for a person to read. Every step keeps two things: the rest fails, and it fails
 * because the whole does (see removal.ts).
 */
import type { Footprint, Model, Recorded } from './model.js';
import { Observers, withoutUnseen } from './removal.js';
import { search } from './search.js';

/** A part of the operations that cannot be linearized either. Stops early after about `maxSteps`. */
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
  // As they were recorded: an outcome that the cut made unknown is known again, which only rules out more orders.
  return few.map((operation) => originals.get(operation) ?? operation);
}

/** The earliest stamp at which the history as it stood fails, as far as so many steps for each stamp tell; undefined: none. */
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

/** The history as it stood at the earliest stamp at which it already failed. A prefix of a good history is good. */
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

/** What was known at `stamp`: a write that had not returned by then was unknown, and a read had seen nothing. */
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

/** Takes out runs of operations, with what has to go with them; shorter and shorter runs, until no single one can go. */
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
