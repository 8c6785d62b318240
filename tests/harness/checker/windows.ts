/**
 * Finds a failure in a short window of the history. Most failures are local: a few operations close in time contradict
 * each other regardless of the rest. Searching short windows finds them quickly, where a full search would have to try
 * every outcome of dozens of unknown operations.
 */
import type { Footprint, Model, Recorded } from './model.js';
import { search } from './search.js';
import { Writers } from './writers.js';

const sizes = [16, 64, 256];
const maxSteps = 10_000;

/** Returns a window of the operations that fails only because the whole history does, or undefined if none is found. */
export function failingWindow<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
): readonly Operation[] | undefined {
  const { footprint } = model;
  if (footprint === undefined) return undefined;
  const byCall = [...operations].sort((a, b) => a.invoked - b.invoked);
  const writers = new Writers(byCall, footprint);
  for (const window of staleReads(byCall, writers, footprint)) {
    const part = closed(window, writers, footprint);
    if (search(part, model, maxSteps).verdict === 'impossible') return part;
  }
  for (const size of sizes) {
    for (let start = 0; start < byCall.length; start += size / 2) {
      const window = byCall.slice(start, start + size);
      const part = closed(window, writers, footprint);
      if (search(part, model, maxSteps).verdict === 'impossible') return part;
    }
  }
  return undefined;
}

/**
 * Finds stale reads, the one failure that is not local in time. A read is stale if all writers of its value returned
 * before a blind write was called, and that write returned before the read was called. Yields each such read with those
 * writers and that write.
 */
function* staleReads<State, Operation extends Recorded>(
  byCall: readonly Operation[],
  writers: Writers<State, Operation>,
  footprint: Footprint<State, Operation>,
): Iterable<readonly Operation[]> {
  const blind = new Map<number, BlindWrites<Operation>>();
  for (const reader of byCall) {
    for (const need of footprint.needs(reader.input, reader.output)) {
      const sources = need.value === undefined ? [] : writers.of(need);
      if (sources.length === 0) continue;
      const returned = sources.reduce((latest, { completed }) => Math.max(latest, completed), Number.NEGATIVE_INFINITY);
      const there = blind.get(need.at) ?? blindWrites(byCall, need.at, footprint);
      blind.set(need.at, there);
      const between = there.firstToReturn[firstCalledAfter(there.writes, returned)];
      if (between !== undefined && between.completed < reader.invoked) {
        yield [...new Set([...sources, between, reader])];
      }
    }
  }
}

type BlindWrites<Operation> = {
  readonly writes: readonly Operation[];
  /** For each index in `writes`, the write that returned first among that one and all called after it. */
  readonly firstToReturn: readonly Operation[];
};

/** The blind writes of one key. */
function blindWrites<State, Operation extends Recorded>(
  byCall: readonly Operation[],
  at: number,
  { needs, leaves }: Footprint<State, Operation>,
): BlindWrites<Operation> {
  const writes = byCall.filter(
    ({ input, output }) => needs(input, output).length === 0 && leaves(input, output).some((left) => left.at === at),
  );
  const firstToReturn = [...writes];
  for (let place = writes.length - 2; place >= 0; place--) {
    const [here, later] = [firstToReturn[place] as Operation, firstToReturn[place + 1] as Operation];
    if (later.completed < here.completed) firstToReturn[place] = later;
  }
  return { writes, firstToReturn };
}

/** The index of the first operation called after `stamp`, or the length if there is none. */
function firstCalledAfter(byCall: readonly Recorded[], stamp: number): number {
  let [low, high] = [0, byCall.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((byCall[middle] as Recorded).invoked > stamp) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Removes from the window every operation that may have observed a write outside it, and repeats until nothing changes.
 * Each remaining operation then observes what it did in the whole history (see removal.ts).
 */
function closed<State, Operation extends Recorded>(
  window: readonly Operation[],
  writers: Writers<State, Operation>,
  footprint: Footprint<State, Operation>,
): readonly Operation[] {
  const left = new Set(window);
  const mayStay = (operation: Operation): boolean =>
    footprint.needs(operation.input, operation.output).every((need) => {
      if (need.value === undefined) return false;
      const isWithin = (write: Operation): boolean =>
        left.has(write) || write === operation || write.invoked > operation.completed;
      return writers.of(need).every(isWithin);
    });
  for (let before = -1; before !== left.size; ) {
    before = left.size;
    for (const operation of left) if (!mayStay(operation)) left.delete(operation);
  }
  return [...left];
}
