/**
 * Derives ordering constraints, beyond real-time order, that every valid linearization must satisfy. If only one write
 * can have stored a value that an operation observed, no other write of that key lies between the two. A write known to
 * precede the reader must therefore precede that write, and a write known to follow that write must follow the reader.
 * The same holds for the initial value.
 */
import type { Footprint, KeyFact, RegisterValue, TimedOperation } from './model.js';
import { WriterIndex } from './writer-index.js';

export type OrderEdge = readonly [earlier: number, later: number];

/** Later rounds find few new constraints. */
const maxRounds = 4;
/** Time and memory grow superlinearly with the length of the history. */
const maxOperations = 1500;

/** Returns undefined if the constraints contradict each other. */
export function forcedOrder<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  initialValues: readonly RegisterValue[],
): readonly OrderEdge[] | undefined {
  if (operations.length > maxOperations) return [];
  const precedence = new Precedence(operations);
  const edges: OrderEdge[] = [];
  let hasNewEdge = false;
  const addEdge = (earlier: number, later: number): void => {
    if (precedence.has(earlier, later)) return;
    precedence.add(earlier, later);
    edges.push([earlier, later]);
    hasNewEdge = true;
  };
  const readsFrom = findReadsFrom(operations, footprint, initialValues);
  for (let round = 0; round < maxRounds; round++) {
    hasNewEdge = false;
    for (const { write, reader, otherWrites } of readsFrom) {
      if (write !== undefined) addEdge(write, reader);
      for (const otherWrite of otherWrites) {
        if (write !== undefined && precedence.has(otherWrite, reader)) addEdge(otherWrite, write);
        if (write === undefined || precedence.has(write, otherWrite)) addEdge(reader, otherWrite);
      }
    }
    if (!hasNewEdge) break;
    if (!precedence.computeClosure()) return undefined;
  }
  return edges;
}

/**
 * A reads-from pair: `reader` observed a value that only `write` can have stored, or the initial value if `write` is
 * undefined. `otherWrites` lists the operations that definitely stored another value in that key.
 */
type ReadsFrom = {
  readonly write: number | undefined;
  readonly reader: number;
  readonly otherWrites: readonly number[];
};

function findReadsFrom<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  initialValues: readonly RegisterValue[],
): readonly ReadsFrom[] {
  const indexByOperation = new Map(operations.map((operation, operationIndex) => [operation, operationIndex]));
  const writers = new WriterIndex(operations, footprint);
  const certainWrites = initialValues.map((): (KeyFact & { readonly operationIndex: number })[] => []);
  for (const [operationIndex, { input, output }] of operations.entries()) {
    if (output.kind === 'unknown') continue;
    for (const writtenFact of footprint.writeSet(input, output)) {
      if (writtenFact.value !== undefined)
        certainWrites[writtenFact.keyIndex]?.push({ ...writtenFact, operationIndex });
    }
  }
  return operations.flatMap(({ input, output }, reader) =>
    footprint.readSet(input, output).flatMap((readFact): ReadsFrom[] => {
      if (readFact.value === undefined) return [];
      const sources = writers.writersOf(readFact);
      const isInitialValue = initialValues[readFact.keyIndex] === readFact.value;
      if (sources.length !== (isInitialValue ? 0 : 1)) return [];
      const write = isInitialValue ? undefined : indexByOperation.get(sources[0] as Operation);
      if (write === reader) return [];
      const otherWrites = (certainWrites[readFact.keyIndex] ?? []).filter(
        ({ operationIndex }) => operationIndex !== write && operationIndex !== reader,
      );
      return [{ write, reader, otherWrites: otherWrites.map(({ operationIndex }) => operationIndex) }];
    }),
  );
}

/** The precedence relation between operations, as a bit matrix. It starts as the real-time order. */
class Precedence {
  private readonly rows: readonly Uint32Array[];

  constructor(operations: readonly TimedOperation[]) {
    const wordCount = Math.ceil(operations.length / 32);
    this.rows = operations.map(() => new Uint32Array(wordCount));
    for (const [earlier, { completed }] of operations.entries()) {
      for (const [later, { invoked }] of operations.entries()) if (completed < invoked) this.add(earlier, later);
    }
  }

  has(earlier: number, later: number): boolean {
    return (((this.rows[earlier] as Uint32Array)[later >> 5] as number) & (1 << (later & 31))) !== 0;
  }

  add(earlier: number, later: number): void {
    const row = this.rows[earlier] as Uint32Array;
    row[later >> 5] = (row[later >> 5] as number) | (1 << (later & 31));
  }

  /** Computes the transitive closure. Returns false if there is a cycle. */
  computeClosure(): boolean {
    for (const [middle, middleRow] of this.rows.entries()) {
      for (const [earlier, row] of this.rows.entries()) {
        if (!this.has(earlier, middle)) continue;
        for (let word = 0; word < row.length; word++) row[word] = (row[word] as number) | (middleRow[word] as number);
      }
    }
    return this.rows.every((_, operation) => !this.has(operation, operation));
  }
}
