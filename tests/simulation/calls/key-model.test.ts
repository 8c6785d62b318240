/** Goal: the model of a key accepts exactly the histories that the order of calls allows. Method: short examples. */
import test from '#ava';
import { firstMismatch, type ModelStep } from './key-model.js';

const put = (value: string, outcome: ModelStep['outcome'] = 'done'): ModelStep => ({
  outcome,
  effect: () => ({ value }),
});
const get = (value?: string): ModelStep => ({ outcome: 'done', matches: (state) => state.value === value });
const fits = (steps: readonly ModelStep[], values: string): boolean =>
  firstMismatch(
    steps,
    [...values].map((value, at) => ({ value, revision: at + 1 })),
  ) === undefined;
const allowed = (...steps: ModelStep[]): string[] =>
  ['', 'a', 'b', 'ab', 'ba', 'aab'].filter((values) => fits(steps, values));

test('acknowledged writes take effect once and in order, and refused ones never', (t) => {
  t.deepEqual(allowed(put('a'), put('b')), ['ab']);
  t.deepEqual(allowed(put('a', 'refused'), put('b')), ['b']);
});

test('a write with an unknown outcome may follow a read, but no later write', (t) => {
  t.deepEqual(allowed(put('a', 'unknown'), get(), put('b')), ['b', 'ab']);
  t.deepEqual(allowed(put('a', 'unknown'), put('b', 'unknown')), ['', 'a', 'b', 'ab']);
  const deleteOfNothing: ModelStep = { outcome: 'done', effect: () => undefined, matches: get().matches };
  t.deepEqual(allowed(put('a', 'unknown'), deleteOfNothing), ['']);
});

test('a read sees the writes before it and none after it', (t) => {
  t.deepEqual(allowed(put('a'), get('a'), put('b')), ['ab']);
  t.deepEqual(allowed(put('a'), get(), put('b')), []);
  t.deepEqual(allowed(get('a'), put('a', 'unknown')), []);
});
