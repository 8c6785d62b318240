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
import { encodeFact, type Footprint, type KeyFact, type Model, type TimedOperation } from './model.js';

/** An index of operations by their read sets. Blind writes read nothing, so they are not in it. */
export class ObserverIndex<State, Operation extends TimedOperation> {
  private readonly byReadFact = new Map<string, number[]>();
  /** For each key, all operations that read it. */
  private readonly byKey: number[][] = [];

  constructor(
    private readonly operations: readonly Operation[],
    private readonly footprint: Footprint<State, Operation>,
  ) {
    for (const [index, { input, output }] of operations.entries()) {
      for (const readFact of footprint.readSet(input, output)) {
        const encodedFact = encodeFact(readFact);
        const existing = this.byReadFact.get(encodedFact);
        if (existing === undefined) this.byReadFact.set(encodedFact, [index]);
        else existing.push(index);
        this.byKey[readFact.keyIndex] ??= [];
        this.byKey[readFact.keyIndex]?.push(index);
      }
    }
  }

  /** The given operations and all that must be removed with them. */
  closure(seeds: Iterable<number>): Set<number> {
    const removed = new Set(seeds);
    // A Set iterates in insertion order, including elements that are added during the iteration.
    for (const index of removed) for (const observer of this.observersOf(index)) removed.add(observer);
    return removed;
  }

  /** The operations that may have observed this write. */
  *observersOf(write: number): Iterable<number> {
    const { input, output, invoked } = this.operations[write] as Operation;
    for (const writtenFact of this.footprint.writeSet(input, output)) {
      for (const index of this.candidates(writtenFact)) {
        const operation = this.operations[index] as Operation;
        if (index !== write && operation.completed >= invoked && this.mayObserve(writtenFact, operation)) yield index;
      }
    }
  }

  private *candidates(writtenFact: KeyFact): Iterable<number> {
    if (writtenFact.value === undefined) {
      yield* this.byKey[writtenFact.keyIndex] ?? [];
      return;
    }
    yield* this.byReadFact.get(encodeFact(writtenFact)) ?? [];
    yield* this.byReadFact.get(encodeFact({ keyIndex: writtenFact.keyIndex, value: undefined })) ?? [];
  }

  private mayObserve({ keyIndex, value }: KeyFact, { input, output }: Operation): boolean {
    return value === undefined || this.footprint.mayObserve(value, keyIndex, input, output);
  }
}

/**
 * Removes the unknown writes whose effect no other operation can have observed. The verdict does not change: the rest
 * is linearizable if the whole is (see above), and a linearization of the rest is a linearization of the whole in which
 * those writes never happened.
 */
export function withoutUnobserved<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  { footprint }: Model<State, Operation>,
): readonly Operation[] {
  if (footprint === undefined) return operations;
  let remaining = operations;
  for (;;) {
    const observers = new ObserverIndex(remaining, footprint);
    const isUnobserved = (operation: Operation, index: number): boolean =>
      operation.completed === Number.POSITIVE_INFINITY &&
      observers.observersOf(index)[Symbol.iterator]().next().done === true;
    const observed = remaining.filter((operation, index) => !isUnobserved(operation, index));
    // Repeats until nothing changes, because a removed compare-and-swap may have been the only observer of another
    // unknown write.
    if (observed.length === remaining.length) return remaining;
    remaining = observed;
  }
}
