/**
 * Goal: no change makes an operation cost more messages, syncs, bytes, copies, timers or memory unnoticed. Method:
 * fixed workloads run against the real client, API service, hosts, logs and stores in virtual time, in a separate
 * process. Their costs are compared with `tests/counts/budget.ts`. No time is measured.
 */
import test from '#ava';
import { baselineResult, budgetOverrunsOf } from './budget.js';
import { countAll, countLargeValueCopies } from './run-child.js';

test('an operation costs no more messages, syncs, bytes, copies, timers and memory than before', async (t) => {
  t.deepEqual(budgetOverrunsOf(await countAll()), []);
});

test('a large value gets a new buffer in the client and in the leader alone', async (t) => {
  t.deepEqual(await countLargeValueCopies(), {
    put: { 'copies of it': 8, 'new buffers of its size': 2 },
    get: { 'copies of it': 2, 'new buffers of its size': 2 },
  });
});

test('each budget is close to its recorded figure', (t) => {
  const usual = baselineResult();
  t.deepEqual(budgetOverrunsOf(usual), []);
  for (const name of Object.keys(usual.workloads)) {
    for (const [figure, value] of Object.entries(usual.workloads[name] ?? {})) {
      const worse = { ...usual.workloads, [name]: { ...usual.workloads[name], [figure]: 1.05 * value + 0.02 } };
      t.is(budgetOverrunsOf({ ...usual, workloads: worse }, '26.0.0').length, 1, `${name}: ${figure}`);
    }
  }
});

test('a figure without a budget, and one that was not measured, are found', (t) => {
  const usual = baselineResult();
  const { put = {}, ...others } = usual.workloads;
  const { 'syncs of the log': _, ...missing } = put;
  t.regex(
    budgetOverrunsOf({ ...usual, workloads: { ...others, put: missing } }).join('\n'),
    /syncs of the log: not measured/,
  );
  const more = { ...others, put: { ...put, 'new figure': 1 } };
  t.regex(budgetOverrunsOf({ ...usual, workloads: more }).join('\n'), /new figure: 1, no budget/);
  t.true(budgetOverrunsOf({ ...usual, codecs: {} }).length > 0);
});
