/**
 * Goal: the checker agrees with the definition of linearizability on any history, accepts every history of a correct
 * store, and prunes nothing that its verdict needs.
 * Method: fast-check, which prints the seed of a failure. A real register produces valid histories, and brute force is
 * the oracle.
 */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import {
  checkHistory,
  findFailingWindow,
  ObserverIndex,
  type OperationRecord,
  registerModel,
  search,
  withoutUnobserved,
} from '../../../../src/tools/linearizability/index.js';
import { fc } from '../../../support/fast-check.js';
import { anyHistory, isLinearizableByBruteForce, recordedHistory } from '../../../support/oracles/histories.js';
import { sampled } from '../../../support/sampled.js';

/** The register model without operation footprints. */
const { footprint: _, ...plain } = registerModel;

const seed = fc.integer({ min: 0, max: 0xffff_ffff });

const recorded = fc
  .record({
    random: seed.map(seededRandom),
    operations: fc.integer({ min: 1, max: 80 }),
    clients: fc.integer({ min: 1, max: 8 }),
    keys: fc.integer({ min: 1, max: 3 }),
    unknownEvery: fc.constantFrom(0, 4, 12),
  })
  .chain((workload) =>
    // Few values allow many orders. Unique values tie each read to exactly one write.
    fc.constantFrom({}, { values: 3 }).map((values) => recordedHistory({ ...workload, ...values })),
  );

test('the history of a real register is accepted', async (t) => {
  const accepts = (history: OperationRecord[]) => checkHistory(history).ok === true;
  await t.notThrowsAsync(fc.assert(fc.property(recorded, accepts), { numRuns: 2000 }));
});

test('the verdict matches brute force, with and without footprints', async (t) => {
  const verdicts = { good: 0, bad: 0 };
  const agrees = (history: OperationRecord[]) => {
    const isGood = isLinearizableByBruteForce(history);
    verdicts[isGood ? 'good' : 'bad']++;
    return checkHistory(history).ok === isGood && checkHistory(history, { model: plain }).ok === isGood;
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(6), agrees), { numRuns: 6000 }));
  t.true(verdicts.good > sampled(1000) && verdicts.bad > sampled(1000), JSON.stringify(verdicts));
});

test('the verdict is the same with and without footprints, on histories of 14 operations', async (t) => {
  const agrees = (history: OperationRecord[]) =>
    checkHistory(history).ok === checkHistory(history, { model: plain }).ok;
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(14), agrees), { numRuns: 4000 }));
});

test('a read of a value that was overwritten before it began is rejected', async (t) => {
  let mutated = 0;
  const rejects = (from: number) => {
    const random = seededRandom(from);
    const history = recordedHistory({ random, operations: 60, clients: 4, unknownEvery: 10 });
    const mutant = withStaleRead(history, random.nextU32());
    if (mutant === undefined) return true;
    mutated++;
    return checkHistory(mutant).ok === false;
  };
  await t.notThrowsAsync(fc.assert(fc.property(seed, rejects), { numRuns: 1000 }));
  t.true(mutated > sampled(800), `${mutated}`);
});

test('a reported counterexample also fails, and is a subset of the history', async (t) => {
  let failures = 0;
  const isWitness = (history: OperationRecord[]) => {
    const result = checkHistory(history);
    if (result.ok !== false) return true;
    failures++;
    const { operations, longestPrefix } = result;
    const isPart = [...operations, ...longestPrefix].every((each) => history.includes(each));
    return isPart && !isLinearizableByBruteForce(operations) && longestPrefix.length <= operations.length;
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(6), isWitness), { numRuns: 2000 }));
  t.true(failures > sampled(500), `${failures}`);
});

test('removing operations together with all that may have observed them keeps a valid history valid', async (t) => {
  const { footprint } = registerModel;
  if (footprint === undefined) return t.fail();
  const keepsGood = (history: OperationRecord[], picks: number[]) => {
    if (!isLinearizableByBruteForce(history)) return true;
    const seeds = picks.filter((at) => at < history.length);
    const gone = new ObserverIndex(history, footprint).closure(seeds);
    return isLinearizableByBruteForce(history.filter((_, at) => !gone.has(at)));
  };
  const picks = fc.array(fc.nat(5), { minLength: 1, maxLength: 2 });
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(6), picks, keepsGood), { numRuns: 6000 }));
});

test('a window fails only if the whole history does', async (t) => {
  let failures = 0;
  const isFair = (history: OperationRecord[]) => {
    if (findFailingWindow(history, registerModel) === undefined) return true;
    failures++;
    return checkHistory(history, { model: plain }).ok === false;
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(24), isFair), { numRuns: 3000 }));
  t.true(failures > sampled(500), `${failures}`);
});

test("no window of a real register's history fails", async (t) => {
  const isFair = (history: OperationRecord[]) =>
    findFailingWindow(
      history.filter(({ key }) => key === 'k0'),
      registerModel,
    ) === undefined;
  await t.notThrowsAsync(fc.assert(fc.property(recorded, isFair), { numRuns: 2000 }));
});

test('writes with an unknown outcome that no operation can have observed make no difference', async (t) => {
  let removed = 0;
  const isSame = (history: OperationRecord[]) => {
    const seen = withoutUnobserved(history, registerModel);
    removed += history.length - seen.length;
    return isLinearizableByBruteForce(history) === isLinearizableByBruteForce(seen);
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(6), isSame), { numRuns: 3000 }));
  t.true(removed > sampled(300), `${removed}`);
});

test('the linearization respects real time and the register model', async (t) => {
  const isOrder = (history: OperationRecord[]) => {
    const { verdict, longestOrder } = search(history, registerModel, 100_000);
    // Run sequentially in the order found, these operations allow no other order.
    const inTurn = longestOrder.map((each, at) =>
      each.output.kind === 'unknown'
        ? { ...each, invoked: 2 * at, completed: 2 * at + 1, output: { kind: 'ok' } as const }
        : { ...each, invoked: 2 * at, completed: 2 * at + 1 },
    );
    const respectsTime = longestOrder.every((first, at) =>
      longestOrder.slice(at + 1).every((second) => second.completed >= first.invoked),
    );
    const completed = history.filter(({ output }) => output.kind !== 'unknown');
    const isWhole = completed.every((each) => longestOrder.includes(each)) || verdict === 'impossible';
    return respectsTime && isWhole && isLinearizableByBruteForce(inTurn);
  };
  await t.notThrowsAsync(fc.assert(fc.property(anyHistory(6), isOrder), { numRuns: 2000 }));
});

/**
 * Makes a read return a value that was certainly overwritten: some write began after the value's only writer had
 * returned, and completed before the read began. Returns undefined if there is no such read.
 */
function withStaleRead(history: readonly OperationRecord[], pick: number): OperationRecord[] | undefined {
  const writes = history.filter(({ input, output }) => {
    return output.kind === 'ok' && (input.op === 'put' || input.op === 'cas');
  });
  const candidates = history.flatMap((reader) => {
    if (reader.input.op !== 'get') return [];
    const before = writes.filter(({ completed }) => completed < reader.invoked);
    const stale = before.filter((write) => before.some(({ invoked }) => invoked > write.completed));
    return stale.map(({ input }) => ({ reader, value: 'value' in input ? input.value : '' }));
  });
  const chosen = candidates[pick % Math.max(1, candidates.length)];
  if (chosen === undefined) return undefined;
  const output = { kind: 'ok', value: chosen.value } as const;
  return history.map((each) => (each === chosen.reader ? { ...each, output } : each));
}
