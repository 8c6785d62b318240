import { encodeFact, type Footprint, type KeyFact, type TimedOperation } from './model.js';

/** An index of operations by their write sets. */
export class WriterIndex<State, Operation extends TimedOperation> {
  private readonly byFact = new Map<string, Operation[]>();

  constructor(operations: readonly Operation[], footprint: Footprint<State, Operation>) {
    for (const operation of operations) {
      for (const writtenFact of footprint.writeSet(operation.input, operation.output)) {
        const existing = this.byFact.get(encodeFact(writtenFact));
        if (existing === undefined) this.byFact.set(encodeFact(writtenFact), [operation]);
        else existing.push(operation);
      }
    }
  }

  /** The operations that may have stored this value at this key. */
  writersOf(fact: KeyFact): readonly Operation[] {
    const exactWriters = this.byFact.get(encodeFact(fact)) ?? [];
    const wildcardWriters = this.byFact.get(encodeFact({ keyIndex: fact.keyIndex, value: undefined }));
    return wildcardWriters === undefined ? exactWriters : [...exactWriters, ...wildcardWriters];
  }
}
