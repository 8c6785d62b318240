/**
 * The linearizability checker. It decides whether a history can be explained by every operation taking effect at one
 * instant between its call and its return. Keys are independent, so a history is linearizable if each key's operations
 * are (locality; Herlihy and Wing 1990). Keys that transactions connect are checked together, in one common order.
 */
import { assertRecord, type History, type HistoryRecord, type OperationRecord } from './history.js';
import { type KeyGroup, keyGroups } from './key-groups.js';
import { type Model, type Recorded, registerModel } from './model.js';
import { withoutUnseen } from './removal.js';
import { search } from './search.js';
import { failingSection, stuckAt } from './sections.js';
import { type MultiKeyRecord, severalKeysModel, together } from './several-keys.js';
import { earliestFailure, shrink } from './shrink.js';
import { failingWindow } from './windows.js';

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
const fewSteps = 50_000;

/**
 * Checks a whole history. A failing key is reported even if others were undecided. Otherwise `unknown` names the first
 * undecided key.
 */
export function checkHistory<State, Operation extends HistoryRecord = OperationRecord>(
  history: History<Operation>,
  options: CheckOptions<State> = {},
): CheckResult<Operation> {
  const { model, maxSteps = defaultMaxSteps } = options;
  for (const record of history) assertRecord(record);
  let undecided: string | undefined;
  let keyCount = 0;
  for (const group of keyGroups(history)) {
    const { keys, hasTransactions } = group;
    const verdict = hasTransactions ? judgeTogether(group, maxSteps) : judgeAlone(group, model, maxSteps);
    if (verdict === 'gave up') undecided ??= keys.join();
    else if (verdict !== 'good') return { ok: false, key: keys.join(), ...verdict };
    keyCount += keys.length;
  }
  if (undecided !== undefined) return { ok: 'unknown', key: undecided };
  return { ok: true, operations: history.length, keys: keyCount };
}

type Failure<Operation> = { readonly operations: readonly Operation[]; readonly longestPrefix: readonly Operation[] };
type Verdict<Operation> = 'good' | 'gave up' | Failure<Operation>;

function judgeAlone<State, Operation extends HistoryRecord>(
  { operations }: KeyGroup<Operation>,
  model: Model<State> | undefined,
  maxSteps: number,
): Verdict<Operation> {
  const plain = operations as readonly HistoryRecord[] as readonly OperationRecord[];
  const verdict = model === undefined ? judge(plain, registerModel, maxSteps) : judge(plain, model, maxSteps);
  return verdict as Verdict<HistoryRecord> as Verdict<Operation>;
}

function judgeTogether<Operation extends HistoryRecord>(
  { keys, operations }: KeyGroup<Operation>,
  maxSteps: number,
): Verdict<Operation> {
  const numbers = new Map(keys.map((key, at) => [key, at]));
  const numbered = operations.map((operation) => together(operation, numbers));
  const model = severalKeysModel<Operation>(keys.length);
  const few = Math.min(maxSteps, fewSteps);
  const first = search(withoutUnseen(numbered, model), model, few);
  if (first.verdict === 'linearizable') return 'good';
  const end = earliestFailure(numbered, model, few / 5) ?? stuckAt(numbered, first.longest);
  const section = failingSection(numbered, model, end, few / 5);
  const verdict =
    section === undefined ? judge(numbered, model, maxSteps) : failure(section.operations, section.model, maxSteps);
  if (typeof verdict === 'string') return verdict;
  const start = section === undefined ? [] : [section.start];
  const originals = (list: readonly MultiKeyRecord<Operation>[]) => [...start, ...list].map(({ original }) => original);
  return { operations: originals(verdict.operations), longestPrefix: originals(verdict.longestPrefix) };
}

function judge<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): Verdict<Operation> {
  const seen = withoutUnseen(operations, model);
  let { verdict } = search(seen, model, Math.min(maxSteps, fewSteps));
  if (verdict === 'linearizable') return 'good';
  const part = failingWindow(seen, model);
  if (part === undefined && verdict === 'gave up' && maxSteps > fewSteps) {
    verdict = search(seen, model, maxSteps).verdict;
  }
  if (part !== undefined || verdict === 'impossible') return failure(part ?? seen, model, maxSteps);
  return verdict === 'gave up' ? 'gave up' : 'good';
}

function failure<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): Failure<Operation> {
  const few = [...shrink(operations, model, maxSteps)].sort((a, b) => a.invoked - b.invoked);
  // The footprint is omitted to disable pruning, which abandons a hopeless order early and would shorten the reported
  // prefix.
  const { footprint: _, ...plain } = model;
  const { longest } = search(few, plain, Math.min(maxSteps, 100_000));
  return { operations: few, longestPrefix: longest };
}
