/**
 * The linearizability checker. It decides whether a history can be explained by every operation taking effect at one
 * instant between its call and its return. Keys are independent, so a history is linearizable if each key's operations
 * are (locality; Herlihy and Wing 1990). Keys that transactions connect are checked together, in one common order.
 */
import { assertRecord, type HistoryRecord, type OperationHistory, type OperationRecord } from './history.js';
import { type KeyGroup, keyGroups } from './key-groups.js';
import { type Model, registerModel, type TimedOperation } from './model.js';
import { type MultiKeyRecord, multiKeyModel, toMultiKeyRecord } from './multi-key-model.js';
import { withoutUnobserved } from './removal.js';
import { search } from './search.js';
import { earliestUnplacedReturn, findFailingSection } from './sections.js';
import { earliestFailure, shrink } from './shrink.js';
import { findFailingWindow } from './windows.js';

export type CheckOptions<State = unknown> = {
  /** The sequential specification of one key. The default is a register. It is not used for transactions. */
  readonly model?: Model<State>;
  /** The maximum number of configurations to try on one key before giving up. Each takes about 100 bytes of memory. */
  readonly maxSteps?: number;
};

export type CheckResult<Operation = OperationRecord> =
  | { readonly ok: true; readonly operations: number; readonly keys: number }
  | {
      readonly ok: false;
      /** The failing key or, for keys that are checked together, all of them separated by commas. */
      readonly key: string;
      /**
       * The smallest non-linearizable set of operations that was found, in call order. For several keys it may begin
       * with a read of all of them, which makes earlier operations irrelevant.
       */
      readonly operations: readonly Operation[];
      /** The longest valid order of some of those operations. */
      readonly longestPrefix: readonly Operation[];
    }
  | { readonly ok: 'unknown'; readonly key: string };

const defaultMaxSteps = 1_000_000;
/**
 * A linearizable history takes about one step per operation. If a search takes many more, a few operations close in
 * time probably contradict each other.
 */
const quickSearchSteps = 50_000;

/**
 * Checks a whole history. A failing key is reported even if others were undecided. Otherwise `unknown` names the first
 * undecided key.
 */
export function checkHistory<State, Operation extends HistoryRecord = OperationRecord>(
  history: OperationHistory<Operation>,
  options: CheckOptions<State> = {},
): CheckResult<Operation> {
  const { model, maxSteps = defaultMaxSteps } = options;
  for (const record of history) assertRecord(record);
  let undecidedKey: string | undefined;
  let keyCount = 0;
  for (const group of keyGroups(history)) {
    const { keys, hasTransactions } = group;
    const verdict = hasTransactions ? checkKeyGroup(group, maxSteps) : checkSingleKey(group, model, maxSteps);
    if (verdict === 'gave up') undecidedKey ??= keys.join();
    else if (verdict !== 'good') return { ok: false, key: keys.join(), ...verdict };
    keyCount += keys.length;
  }
  if (undecidedKey !== undefined) return { ok: 'unknown', key: undecidedKey };
  return { ok: true, operations: history.length, keys: keyCount };
}

type Failure<Operation> = { readonly operations: readonly Operation[]; readonly longestPrefix: readonly Operation[] };
type Verdict<Operation> = 'good' | 'gave up' | Failure<Operation>;

function checkSingleKey<State, Operation extends HistoryRecord>(
  { operations }: KeyGroup<Operation>,
  model: Model<State> | undefined,
  maxSteps: number,
): Verdict<Operation> {
  const records = operations as readonly HistoryRecord[] as readonly OperationRecord[];
  const verdict =
    model === undefined ? checkOperations(records, registerModel, maxSteps) : checkOperations(records, model, maxSteps);
  return verdict as Verdict<HistoryRecord> as Verdict<Operation>;
}

function checkKeyGroup<Operation extends HistoryRecord>(
  { keys, operations }: KeyGroup<Operation>,
  maxSteps: number,
): Verdict<Operation> {
  const keyIndexes = new Map(keys.map((key, index) => [key, index]));
  const indexedRecords = operations.map((operation) => toMultiKeyRecord(operation, keyIndexes));
  const model = multiKeyModel<Operation>(keys.length);
  const quickSteps = Math.min(maxSteps, quickSearchSteps);
  const quickResult = search(withoutUnobserved(indexedRecords, model), model, quickSteps);
  if (quickResult.verdict === 'linearizable') return 'good';
  const failureTime =
    earliestFailure(indexedRecords, model, quickSteps / 5) ??
    earliestUnplacedReturn(indexedRecords, quickResult.longestOrder);
  const section = findFailingSection(indexedRecords, model, failureTime, quickSteps / 5);
  const verdict =
    section === undefined
      ? checkOperations(indexedRecords, model, maxSteps)
      : shrinkFailure(section.operations, section.model, maxSteps);
  if (typeof verdict === 'string') return verdict;
  const start = section === undefined ? [] : [section.start];
  const toOriginals = (list: readonly MultiKeyRecord<Operation>[]) =>
    [...start, ...list].map(({ original }) => original);
  return { operations: toOriginals(verdict.operations), longestPrefix: toOriginals(verdict.longestPrefix) };
}

function checkOperations<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): Verdict<Operation> {
  const relevantOperations = withoutUnobserved(operations, model);
  let { verdict } = search(relevantOperations, model, Math.min(maxSteps, quickSearchSteps));
  if (verdict === 'linearizable') return 'good';
  const window = findFailingWindow(relevantOperations, model);
  if (window === undefined && verdict === 'gave up' && maxSteps > quickSearchSteps) {
    verdict = search(relevantOperations, model, maxSteps).verdict;
  }
  if (window !== undefined || verdict === 'impossible')
    return shrinkFailure(window ?? relevantOperations, model, maxSteps);
  return verdict === 'gave up' ? 'gave up' : 'good';
}

function shrinkFailure<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): Failure<Operation> {
  const minimalOperations = [...shrink(operations, model, maxSteps)].sort((a, b) => a.invoked - b.invoked);
  // The footprint is omitted to disable pruning, which abandons a hopeless order early and would shorten the reported
  // prefix.
  const { footprint: _, ...unprunedModel } = model;
  const { longestOrder } = search(minimalOperations, unprunedModel, Math.min(maxSteps, 100_000));
  return { operations: minimalOperations, longestPrefix: longestOrder };
}
