/** Goal: the checker of call order accepts what the rule allows, and names each way to break it. Method: short histories. */
import test from '#ava';
import type { RecordedOperation, RecordedOutcome } from '../../../../src/tools/checker/index.js';
import { runChaos } from '../../../support/chaos/chaos-fixture.js';
import {
  failedOutcome,
  okOutcome,
  operationsOf,
  readOutcome,
  unknownOutcome,
} from '../../../support/chaos/chaos-operations.js';
import { checkChaosHistory } from '../../chaos/index.js';

const { make, read } = operationsOf('order');

// All calls overlap, so that linearizability alone would allow any order.
const append = (callNumber: number, outcome: RecordedOutcome) =>
  make('n1', 0, 10, { op: 'append', value: `${callNumber},`, callNumber }, outcome);
const get = (callNumber: number, value: string | null) =>
  make('n1', 0, 10, { op: 'get', level: 'linearizable', callNumber }, readOutcome(value));
const readBack = (value: string) => read('n2', 20, 30, value);
const [first, second] = [okOutcome({ number: 2 }), okOutcome({ number: 4 })];
const verdict = (...operations: RecordedOperation[]): string =>
  String(checkChaosHistory(operations).map(({ description }) => description));

test('an append that was given up may be lost, or take effect until the next one does', (t) => {
  t.is(verdict(append(1, unknownOutcome), get(2, null), append(3, first), get(4, '3,'), readBack('3,')), '');
  t.is(verdict(append(1, unknownOutcome), get(2, null), append(3, second), readBack('1,3,')), '');
});

test('each violation of the order is named', (t) => {
  t.regex(verdict(append(1, second), append(2, first), readBack('2,1,')), /append 1 took effect after append 2/);
  t.regex(verdict(append(1, unknownOutcome), append(2, first), readBack('2,1,')), /append 1, which was given up, took/);
  t.regex(verdict(append(1, first), get(2, null)), /read 2 misses the earlier append 1/);
  t.regex(verdict(get(1, '2,'), append(2, first)), /read 1 shows the later append 2/);
  t.regex(verdict(append(1, failedOutcome), readBack('1,')), /certainly failed/);
});

test('a run passes on a store that keeps the order, and fails on one whose calls overtake each other', async (t) => {
  const fixture = { seed: 1, durationMs: 5000, options: { workloads: ['order'] } } as const;
  const runs = [await runChaos(fixture), await runChaos({ ...fixture, bug: 'overtaking' })];
  for (const { remove } of runs) remove();
  t.deepEqual(
    runs.map(({ result }) => result.violations > 0),
    [false, true],
  );
});

test('probes of reads do not wait behind probes of writes that hang', async (t) => {
  const { result, remove } = await runChaos({
    seed: 1,
    options: { workloads: ['probe'] },
    duringRun: async (run, store, clock) => {
      store.acceptsWrites = false;
      const fault = run.onFaultStart({ kind: 'readOnly', description: 'no majority', sides: {} });
      await clock.advance(3000);
      fault.end();
      t.is(store.queuedCalls, 0);
      store.acceptsWrites = true;
    },
  });
  remove();
  const { one, write } = result.unavailability.readOnly?.shares ?? {};
  t.is(write?.none?.ok, 0);
  t.true((one?.none?.ok ?? 0) > 30);
});
