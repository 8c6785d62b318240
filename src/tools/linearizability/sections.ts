/**
 * Finds a failure in a short section of a multi-key history. A read of all keys is a snapshot, which makes earlier
 * operations irrelevant: the history is linearizable only if the operations after such a read are possible from that
 * state. Operations concurrent with the read may have happened before it, so they are treated as unknown. A short
 * section fails quickly where a search through the whole history would take long, and gives a short report.
 */
import { lowest } from '../../base/index.js';
import type { Model, RegisterValue } from './model.js';
import type { MultiKeyRecord } from './multi-key-model.js';
import { withoutUnobserved } from './removal.js';
import { search } from './search.js';

type State = readonly RegisterValue[];

export type HistorySection<Original> = {
  /** The read with which the section begins. */
  readonly start: MultiKeyRecord<Original>;
  /** The model, with that read's values as its initial state. */
  readonly model: Model<State, MultiKeyRecord<Original>>;
  readonly operations: readonly MultiKeyRecord<Original>[];
};

const maxReads = 12;

/** Returns a failing section that ends at the timestamp `endTime`, or undefined if none is found. */
export function findFailingSection<Original>(
  operations: readonly MultiKeyRecord<Original>[],
  model: Model<State, MultiKeyRecord<Original>>,
  endTime: number,
  maxSteps = 10_000,
): HistorySection<Original> | undefined {
  const keyCount = model.init().length;
  const reads = operations.flatMap((read) => {
    const state = read.completed < endTime ? snapshotOf(read, keyCount) : undefined;
    return state === undefined ? [] : [{ read, state }];
  });
  reads.sort((a, b) => b.read.completed - a.read.completed);
  for (const { read, state } of reads.slice(0, maxReads)) {
    const section = {
      start: read,
      model: { ...model, init: () => state },
      operations: operationsBetween(operations, read, endTime),
    };
    const relevantOperations = withoutUnobserved(section.operations, section.model);
    if (search(relevantOperations, section.model, maxSteps).verdict === 'impossible') return section;
  }
  return undefined;
}

/** The earliest return time among the operations that are missing from the longest order found. */
export function earliestUnplacedReturn<Original>(
  operations: readonly MultiKeyRecord<Original>[],
  longestOrder: readonly MultiKeyRecord<Original>[],
): number {
  const placed = new Set(longestOrder);
  return lowest(operations.filter((operation) => !placed.has(operation)).map(({ completed }) => completed));
}

/** The state that a read of all keys saw, or undefined if the operation is not such a read. */
function snapshotOf<Original>({ input, output }: MultiKeyRecord<Original>, keyCount: number): State | undefined {
  if (output.kind !== 'ok' || output.branch !== 'then') return undefined;
  const values = new Map<number, RegisterValue>();
  for (const [position, { op, keyIndex }] of input.thenDo.entries()) {
    const value = output.outcomes[position]?.value;
    if (op !== 'get') return undefined;
    if (value !== undefined) values.set(keyIndex, value);
  }
  if (values.size < keyCount) return undefined;
  return Array.from({ length: keyCount }, (_, keyIndex) => values.get(keyIndex) as RegisterValue);
}

/** The operations that may have happened after this read, as known at the timestamp `endTime`. */
function operationsBetween<Original>(
  operations: readonly MultiKeyRecord<Original>[],
  read: MultiKeyRecord<Original>,
  endTime: number,
): readonly MultiKeyRecord<Original>[] {
  return operations.flatMap((operation) => {
    const { invoked, completed, input } = operation;
    if (operation === read || completed < read.invoked || invoked > endTime) return [];
    if (invoked > read.completed && completed <= endTime) return [operation];
    const mayWrite = [...input.thenDo, ...input.elseDo].some(({ op }) => op !== 'get');
    if (!mayWrite) return [];
    return [{ ...operation, completed: Number.POSITIVE_INFINITY, output: { kind: 'unknown' } }];
  });
}
