/**
 * Goal: multi-key operations are checked against one total order.
 * Method: short random histories against brute force, and long histories of a real store.
 */
import test from '#ava';
import { randomBetween, seededRandom } from '../../../../src/base/index.js';
import {
  checkHistory,
  findFailingSection,
  type HistoryRecord,
  multiKeyModel,
  type OperationRecord,
  toMultiKeyRecord,
} from '../../../../src/tools/linearizability/index.js';
import { fc } from '../../../support/fast-check.js';
import * as single from '../../../support/oracles/histories.js';
import {
  anyTransactions,
  isSerializableByBruteForce,
  readOf,
  recordedTransactions,
  timedCall,
} from '../../../support/oracles/transaction-histories.js';
import { sampled } from '../../../support/sampled.js';

test('the verdict matches brute force', async (t) => {
  const verdicts = { good: 0, bad: 0 };
  const agrees = (history: HistoryRecord[]) => {
    const isGood = isSerializableByBruteForce(history as Parameters<typeof isSerializableByBruteForce>[0]);
    verdicts[isGood ? 'good' : 'bad']++;
    return checkHistory(history).ok === isGood;
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyTransactions(6), agrees), { numRuns: 5000, sampleRuns: 1000 }));
  t.true(verdicts.good > sampled(1000) && verdicts.bad > sampled(1000), JSON.stringify(verdicts));
});

test('a reported counterexample also fails, and is a subset of the history', async (t) => {
  let failures = 0;
  const isWitness = (history: HistoryRecord[]) => {
    const result = checkHistory(history);
    if (result.ok !== false) return true;
    failures++;
    const isPart = [...result.operations, ...result.longestPrefix].every((each) => history.includes(each));
    return isPart && !isSerializableByBruteForce(result.operations as Parameters<typeof isSerializableByBruteForce>[0]);
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyTransactions(6), isWitness), { numRuns: 3000 }));
  t.true(failures > sampled(500), `${failures}`);
});

test('one key gets the same verdict with and without a transaction beside it', async (t) => {
  const beside = timedCall(0, 1, readOf({ k: null, other: null }));
  const agrees = (history: OperationRecord[]) => {
    const later = history.map((each) => ({ ...each, invoked: each.invoked + 2, completed: each.completed + 2 }));
    return checkHistory(later).ok === checkHistory<unknown, HistoryRecord>([beside, ...later]).ok;
  };
  await t.notThrowsAsync(fc.assert(fc.property(single.anyHistory(10), agrees), { numRuns: 3000 }));
});

const accountsOf = (seed: number, operations: number, unknownEvery: number) =>
  recordedTransactions({ random: seededRandom(seed), operations, clients: 8, keys: 6, unknownEvery });

test('600 operations of 8 clients on 6 accounts are accepted', (t) => {
  for (let seed = 1; seed <= 10; seed++) t.true(checkHistory(accountsOf(seed, 600, 0)).ok, `seed ${seed}`);
});

test('300 operations of which ten have no response are accepted', (t) => {
  for (let seed = 1; seed <= 10; seed++) t.true(checkHistory(accountsOf(seed, 300, 30)).ok, `seed ${seed}`);
});

test('an impossible sum is reported with few operations, starting at a read of all accounts', (t) => {
  for (let seed = 1; seed <= 4; seed++) {
    const history = accountsOf(seed, 600, 0);
    const result = checkHistory(withWrongSum(history, 300));
    t.false(result.ok, `seed ${seed}`);
    if (result.ok === false) t.true(result.operations.length <= 40, `seed ${seed}: ${result.operations.length}`);
  }
});

test("no section of a real store's history fails", (t) => {
  const numbers = new Map(['k0', 'k1', 'k2'].map((key, at) => [key, at]));
  for (let seed = 1; seed <= 300; seed++) {
    const random = seededRandom(seed);
    const history = recordedTransactions({ random, operations: 30, clients: 5, keys: 3, unknownEvery: 6 });
    const numbered = history.map((record) => toMultiKeyRecord(record, numbers));
    const end = randomBetween(random, 20, 60);
    t.is(findFailingSection(numbered, multiKeyModel(3), end), undefined, `seed ${seed}`);
  }
});

/** Adds one to the first account in the first read of all accounts after `after` operations. */
function withWrongSum(history: readonly HistoryRecord[], after: number): readonly HistoryRecord[] {
  const wrong = history.findIndex(
    (record, place) => place > after && 'thenDo' in record.input && record.input.thenDo.length === 6,
  );
  return history.map((record, place) => {
    if (place !== wrong || !('outcomes' in record.output)) return record;
    const [first, ...others] = record.output.outcomes;
    const outcomes = [{ value: `${Number(first?.value) + 1}` }, ...others];
    return { ...record, output: { ...record.output, outcomes } } as HistoryRecord;
  });
}
