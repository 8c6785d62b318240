/**
 * Finds a failure in a short window of the history. Most failures are local: a few operations close in time contradict
 * each other regardless of the rest. Searching short windows finds them quickly, where a full search would have to try
 * every outcome of dozens of unknown operations.
 */
import type { Footprint, Model, TimedOperation } from './model.js';
import { search } from './search.js';
import { WriterIndex } from './writer-index.js';

const windowSizes = [16, 64, 256];
const maxSteps = 10_000;

/** Returns a window of the operations that fails only because the whole history does, or undefined if none is found. */
export function findFailingWindow<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
): readonly Operation[] | undefined {
  const { footprint } = model;
  if (footprint === undefined) return undefined;
  const sortedByCall = [...operations].sort((a, b) => a.invoked - b.invoked);
  const writers = new WriterIndex(sortedByCall, footprint);
  for (const window of findStaleReads(sortedByCall, writers, footprint)) {
    const closedWindow = closeWindow(window, writers, footprint);
    if (search(closedWindow, model, maxSteps).verdict === 'impossible') return closedWindow;
  }
  for (const size of windowSizes) {
    for (let start = 0; start < sortedByCall.length; start += size / 2) {
      const window = sortedByCall.slice(start, start + size);
      const closedWindow = closeWindow(window, writers, footprint);
      if (search(closedWindow, model, maxSteps).verdict === 'impossible') return closedWindow;
    }
  }
  return undefined;
}

/**
 * Finds stale reads, the one failure that is not local in time. A read is stale if all writers of its value returned
 * before a blind write was called, and that write returned before the read was called. Yields each such read with those
 * writers and that write.
 */
function* findStaleReads<State, Operation extends TimedOperation>(
  sortedByCall: readonly Operation[],
  writers: WriterIndex<State, Operation>,
  footprint: Footprint<State, Operation>,
): Iterable<readonly Operation[]> {
  const blindWritesByKey = new Map<number, BlindWrites<Operation>>();
  for (const reader of sortedByCall) {
    for (const readFact of footprint.readSet(reader.input, reader.output)) {
      const sources = readFact.value === undefined ? [] : writers.writersOf(readFact);
      if (sources.length === 0) continue;
      const lastReturnTime = sources.reduce(
        (latest, { completed }) => Math.max(latest, completed),
        Number.NEGATIVE_INFINITY,
      );
      const keyBlindWrites =
        blindWritesByKey.get(readFact.keyIndex) ?? blindWrites(sortedByCall, readFact.keyIndex, footprint);
      blindWritesByKey.set(readFact.keyIndex, keyBlindWrites);
      const overwrite = keyBlindWrites.firstToReturn[firstCalledAfter(keyBlindWrites.writes, lastReturnTime)];
      if (overwrite !== undefined && overwrite.completed < reader.invoked) {
        yield [...new Set([...sources, overwrite, reader])];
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
function blindWrites<State, Operation extends TimedOperation>(
  sortedByCall: readonly Operation[],
  keyIndex: number,
  { readSet, writeSet }: Footprint<State, Operation>,
): BlindWrites<Operation> {
  const writes = sortedByCall.filter(
    ({ input, output }) =>
      readSet(input, output).length === 0 &&
      writeSet(input, output).some((writtenFact) => writtenFact.keyIndex === keyIndex),
  );
  const firstToReturn = [...writes];
  for (let position = writes.length - 2; position >= 0; position--) {
    const [current, later] = [firstToReturn[position] as Operation, firstToReturn[position + 1] as Operation];
    if (later.completed < current.completed) firstToReturn[position] = later;
  }
  return { writes, firstToReturn };
}

/** The index of the first operation called after `timestamp`, or the length if there is none. */
function firstCalledAfter(sortedByCall: readonly TimedOperation[], timestamp: number): number {
  let [low, high] = [0, sortedByCall.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sortedByCall[middle] as TimedOperation).invoked > timestamp) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Removes from the window every operation that may have observed a write outside it, and repeats until nothing changes.
 * Each remaining operation then observes what it did in the whole history (see removal.ts).
 */
function closeWindow<State, Operation extends TimedOperation>(
  window: readonly Operation[],
  writers: WriterIndex<State, Operation>,
  footprint: Footprint<State, Operation>,
): readonly Operation[] {
  const remaining = new Set(window);
  const mayStay = (operation: Operation): boolean =>
    footprint.readSet(operation.input, operation.output).every((readFact) => {
      if (readFact.value === undefined) return false;
      const isWithin = (write: Operation): boolean =>
        remaining.has(write) || write === operation || write.invoked > operation.completed;
      return writers.writersOf(readFact).every(isWithin);
    });
  for (let previousSize = -1; previousSize !== remaining.size;) {
    previousSize = remaining.size;
    for (const operation of remaining) if (!mayStay(operation)) remaining.delete(operation);
  }
  return [...remaining];
}
