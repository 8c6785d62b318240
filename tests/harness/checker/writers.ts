import { type Fact, type Footprint, factText, type Recorded } from './model.js';

/** An index of operations by their write sets. */
export class Writers<State, Operation extends Recorded> {
  private readonly byFact = new Map<string, Operation[]>();

  constructor(operations: readonly Operation[], footprint: Footprint<State, Operation>) {
    for (const operation of operations) {
      for (const left of footprint.leaves(operation.input, operation.output)) {
        const same = this.byFact.get(factText(left));
        if (same === undefined) this.byFact.set(factText(left), [operation]);
        else same.push(operation);
      }
    }
  }

  /** The operations that may have stored this value at this key. */
  of(fact: Fact): readonly Operation[] {
    const exactly = this.byFact.get(factText(fact)) ?? [];
    const anything = this.byFact.get(factText({ at: fact.at, value: undefined }));
    return anything === undefined ? exactly : [...exactly, ...anything];
  }
}
