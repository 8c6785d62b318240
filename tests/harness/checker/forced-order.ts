/**
 * Derives ordering constraints, beyond real-time order, that every valid linearization must satisfy. If only one write
 * can have stored a value that an operation observed, no other write of that key lies between the two. A write known to
 * precede the reader must therefore precede that write, and a write known to follow that write must follow the reader.
 * The same holds for the initial value.
 */
import type { Fact, Footprint, Recorded, Value } from './model.js';
import { Writers } from './writers.js';

export type Edge = readonly [earlier: number, later: number];

/** Later rounds find few new constraints. */
const maxRounds = 4;
/** Time and memory grow superlinearly with the length of the history. */
const maxOperations = 1500;

/** Returns undefined if the constraints contradict each other. */
export function forcedOrder<State, Operation extends Recorded>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  first: readonly Value[],
): readonly Edge[] | undefined {
  if (operations.length > maxOperations) return [];
  const known = new Precedence(operations);
  const edges: Edge[] = [];
  let isNew = false;
  const add = (earlier: number, later: number): void => {
    if (known.has(earlier, later)) return;
    known.add(earlier, later);
    edges.push([earlier, later]);
    isNew = true;
  };
  const visits = visitsIn(operations, footprint, first);
  for (let round = 0; round < maxRounds; round++) {
    isNew = false;
    for (const { write, reader, others } of visits) {
      if (write !== undefined) add(write, reader);
      for (const other of others) {
        if (write !== undefined && known.has(other, reader)) add(other, write);
        if (write === undefined || known.has(write, other)) add(reader, other);
      }
    }
    if (!isNew) break;
    if (!known.close()) return undefined;
  }
  return edges;
}

/**
 * A reads-from pair: `reader` observed a value that only `write` can have stored, or the initial value if `write` is
 * undefined. `others` lists the operations that definitely stored another value in that key.
 */
type Visit = { readonly write: number | undefined; readonly reader: number; readonly others: readonly number[] };

function visitsIn<State, Operation extends Recorded>(
  operations: readonly Operation[],
  footprint: Footprint<State, Operation>,
  first: readonly Value[],
): readonly Visit[] {
  const numbers = new Map(operations.map((operation, number) => [operation, number]));
  const writers = new Writers(operations, footprint);
  const certain = first.map((): (Fact & { readonly number: number })[] => []);
  for (const [number, { input, output }] of operations.entries()) {
    if (output.kind === 'unknown') continue;
    for (const left of footprint.leaves(input, output)) {
      if (left.value !== undefined) certain[left.at]?.push({ ...left, number });
    }
  }
  return operations.flatMap(({ input, output }, reader) =>
    footprint.needs(input, output).flatMap((need): Visit[] => {
      if (need.value === undefined) return [];
      const sources = writers.of(need);
      const isFirst = first[need.at] === need.value;
      if (sources.length !== (isFirst ? 0 : 1)) return [];
      const write = isFirst ? undefined : numbers.get(sources[0] as Operation);
      if (write === reader) return [];
      const others = (certain[need.at] ?? []).filter(({ number }) => number !== write && number !== reader);
      return [{ write, reader, others: others.map(({ number }) => number) }];
    }),
  );
}

/** The precedence relation between operations, as a bit matrix. It starts as the real-time order. */
class Precedence {
  private readonly rows: readonly Uint32Array[];

  constructor(operations: readonly Recorded[]) {
    const words = Math.ceil(operations.length / 32);
    this.rows = operations.map(() => new Uint32Array(words));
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
  close(): boolean {
    for (const [between, after] of this.rows.entries()) {
      for (const [earlier, row] of this.rows.entries()) {
        if (!this.has(earlier, between)) continue;
        for (let word = 0; word < row.length; word++) row[word] = (row[word] as number) | (after[word] as number);
      }
    }
    return this.rows.every((_, operation) => !this.has(operation, operation));
  }
}
