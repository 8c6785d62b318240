/**
 * What has to come before what in every order that explains a history, beyond what time says. Where one write alone can have left a value that
 * an operation has met, no other write of that key lies between the two: whichever is known to come before the latter comes before the
 * write, and whichever is known to come after the write comes after the latter. So it is with what was there in the beginning.
 */
import type { Fact, Footprint, Recorded, Value } from './model.js';
import { Writers } from './writers.js';

export type Edge = readonly [earlier: number, later: number];

/** Each adds little to the one before. */
const maxRounds = 4;
/** Time and memory grow faster than the history. */
const maxOperations = 1500;

/** undefined: they contradict each other. */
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

/** A value that was met, and came from one write alone; undefined: from the beginning. `others`: that certainly left another one there. */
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

/** A relation between operations, as a matrix of bits; first what time says. */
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

  /** Adds what follows; false when something would come before itself. */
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
