/**
 * A read of all keys says what there was at one moment, so that what came before it no longer matters: a history is good only if what follows
 * such a read can follow from there. What was under way meanwhile may have happened before, and so may happen or not. Short sections between
 * reads fail at once where a search through all that came before would take long, and leave little to read.
 */
import { lowest } from '../../base/index.js';
import type { Model, Value } from './model.js';
import { withoutUnseen } from './removal.js';
import { search } from './search.js';
import type { Together } from './several-keys.js';

type State = readonly Value[];

export type Section<Original> = {
  /** The read that it begins with. */
  readonly start: Together<Original>;
  /** The keys as they were then. */
  readonly model: Model<State, Together<Original>>;
  readonly operations: readonly Together<Original>[];
};

const maxReads = 12;

/** A section that fails, and ends at this stamp; undefined when none is found. */
export function failingSection<Original>(
  operations: readonly Together<Original>[],
  model: Model<State, Together<Original>>,
  end: number,
  maxSteps = 10_000,
): Section<Original> | undefined {
  const keyCount = model.init().length;
  const reads = operations.flatMap((read) => {
    const state = read.completed < end ? stateIn(read, keyCount) : undefined;
    return state === undefined ? [] : [{ read, state }];
  });
  reads.sort((one, other) => other.read.completed - one.read.completed);
  for (const { read, state } of reads.slice(0, maxReads)) {
    const section = { start: read, model: { ...model, init: () => state }, operations: between(operations, read, end) };
    const seen = withoutUnseen(section.operations, section.model);
    if (search(seen, section.model, maxSteps).verdict === 'impossible') return section;
  }
  return undefined;
}

/** The first return that this order, the longest that was found, has no place for. */
export function stuckAt<Original>(
  operations: readonly Together<Original>[],
  longest: readonly Together<Original>[],
): number {
  const placed = new Set(longest);
  return lowest(operations.filter((operation) => !placed.has(operation)).map(({ completed }) => completed));
}

/** What a read of all keys has seen; undefined: it is none. */
function stateIn<Original>({ input, output }: Together<Original>, keyCount: number): State | undefined {
  if (output.kind !== 'ok' || output.branch !== 'then') return undefined;
  const values = new Map<number, Value>();
  for (const [place, { op, at }] of input.thenDo.entries()) {
    const value = output.outcomes[place]?.value;
    if (op !== 'get') return undefined;
    if (value !== undefined) values.set(at, value);
  }
  if (values.size < keyCount) return undefined;
  return Array.from({ length: keyCount }, (_, at) => values.get(at) as Value);
}

/** What may have happened after this read, as it was known at the stamp `end`. */
function between<Original>(
  operations: readonly Together<Original>[],
  read: Together<Original>,
  end: number,
): readonly Together<Original>[] {
  return operations.flatMap((operation) => {
    const { invoked, completed, input } = operation;
    if (operation === read || completed < read.invoked || invoked > end) return [];
    if (invoked > read.completed && completed <= end) return [operation];
    const mayWrite = [...input.thenDo, ...input.elseDo].some(({ op }) => op !== 'get');
    if (!mayWrite) return [];
    return [{ ...operation, completed: Number.POSITIVE_INFINITY, output: { kind: 'unknown' } }];
  });
}
