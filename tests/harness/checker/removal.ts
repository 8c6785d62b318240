/**
 * Determines which operations can be removed from a history such that a linearizable history stays linearizable. A
 * failure that remains is then a failure of the whole history, never an artefact of the removal.
 *
 * Proof: take a linearization of the whole history and remove a write from it. An operation that observed its value now
 * observes the previous value. Blind operations are unaffected. Any other operation that is possible in the state after
 * the write, and that did not return before the write was called, may be such an observer and must be removed too. If
 * that operation writes, the same applies to its own observers. Every remaining operation then observes the same state
 * as before. An unknown compare-and-swap that found an unexpected value changed nothing. It might as well never happen,
 * so it may stay.
 */
import { type Fact, type Footprint, factText, type Model, type Recorded } from './model.js';

/** An index of operations by their read sets. Blind writes read nothing, so they are not in it. */
export class Observers<State, Operation extends Recorded> {
  private readonly byNeed = new Map<string, number[]>();
  /** For each key, all operations that read it. */
  private readonly byKey: number[][] = [];

  constructor(
    private readonly operations: readonly Operation[],
    private readonly footprint: Footprint<State, Operation>,
  ) {
    for (const [at, { input, output }] of operations.entries()) {
      for (const need of footprint.needs(input, output)) {
        const text = factText(need);
        const same = this.byNeed.get(text);
        if (same === undefined) this.byNeed.set(text, [at]);
        else same.push(at);
        this.byKey[need.at] ??= [];
        this.byKey[need.at]?.push(at);
      }
    }
  }

  /** The given operations and all that must be removed with them. */
  closure(seeds: Iterable<number>): Set<number> {
    const gone = new Set(seeds);
    // A Set iterates in insertion order, including elements that are added during the iteration.
    for (const at of gone) for (const observer of this.of(at)) gone.add(observer);
    return gone;
  }

  /** The operations that may have observed this write. */
  *of(write: number): Iterable<number> {
    const { input, output, invoked } = this.operations[write] as Operation;
    for (const left of this.footprint.leaves(input, output)) {
      for (const at of this.candidates(left)) {
        const operation = this.operations[at] as Operation;
        if (at !== write && operation.completed >= invoked && this.meets(left, operation)) yield at;
      }
    }
  }

  private *candidates(left: Fact): Iterable<number> {
    if (left.value === undefined) {
      yield* this.byKey[left.at] ?? [];
      return;
    }
    yield* this.byNeed.get(factText(left)) ?? [];
    yield* this.byNeed.get(factText({ at: left.at, value: undefined })) ?? [];
  }

  private meets({ at, value }: Fact, { input, output }: Operation): boolean {
    return value === undefined || this.footprint.mayMeet(value, at, input, output);
  }
}

/**
 * Removes the unknown writes whose effect no other operation can have observed. The verdict does not change: the rest
 * is linearizable if the whole is (see above), and a linearization of the rest is a linearization of the whole in which
 * those writes never happened.
 */
export function withoutUnseen<State, Operation extends Recorded>(
  operations: readonly Operation[],
  { footprint }: Model<State, Operation>,
): readonly Operation[] {
  if (footprint === undefined) return operations;
  let left = operations;
  for (;;) {
    const observers = new Observers(left, footprint);
    const isUnseen = (operation: Operation, at: number): boolean =>
      operation.completed === Number.POSITIVE_INFINITY && observers.of(at)[Symbol.iterator]().next().done === true;
    const seen = left.filter((operation, at) => !isUnseen(operation, at));
    // Repeats until nothing changes, because a removed compare-and-swap may have been the only observer of another
    // unknown write.
    if (seen.length === left.length) return left;
    left = seen;
  }
}
