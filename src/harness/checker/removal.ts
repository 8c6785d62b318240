/**
 * Which operations may be taken out of a history such that one that can be linearized still can be. So a failure that
 * is left is a failure of the whole, never one that the removal made.
 *
 * Take an order that explains the whole history, and a write out of it. Whoever met its value there now meets the value
 * before. Blind operations do not care. Any other operation that is possible in the state the write leaves, and that
 * did not return before the write was called, may be one of those, and has to go too; when it writes itself, the same
 * holds for what it leaves. All that is left then meets the state it met before. An unknown compare-and-swap that met
 * another value than it expected changed nothing: it may as well never happen, so it may stay.
 */
import { type Fact, type Footprint, factText, type Model, type Recorded } from './model.js';

/** Operations that are not blind, found by what they need. */
export class Observers<State, Operation extends Recorded> {
  private readonly byNeed = new Map<string, number[]>();
  /** By key: all that look at it. */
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

  /** The given operations and all that have to go with them. */
  closure(seeds: Iterable<number>): Set<number> {
    const gone = new Set(seeds);
    // A Set is iterated in the order of insertion, including what is inserted meanwhile.
    for (const at of gone) for (const observer of this.of(at)) gone.add(observer);
    return gone;
  }

  /** The operations that may have met what this one left. */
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
 * The operations without the unknown writes whose effect no other operation can have met. Neither verdict changes:
 * what is left can be linearized if the whole can (above), and an order of what is left is one of the whole, in which
 * those never happened.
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
    // An unknown compare-and-swap that went may have been the only one to look for another one's value.
    if (seen.length === left.length) return left;
    left = seen;
  }
}
