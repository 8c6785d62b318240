/**
 * Goal: the checker accepts linearizable histories and rejects the others. Method: small histories with obvious
 * verdicts, one fact each. The linearizable ones are near misses of the others.
 */
import test from '#ava';
import { checkHistory, type OperationHistory, registerModel } from '../../../../src/tools/linearizability/index.js';
import {
  cas,
  put,
  read,
  refused,
  remove,
  sequentialHistory,
  span,
  unknown,
} from '../../../support/oracles/histories.js';

const isGood = (history: OperationHistory): boolean => checkHistory(history).ok === true;

const good: Readonly<Record<string, OperationHistory>> = {
  'nothing at all': [],
  'a key that was never written is absent': sequentialHistory(read(null)),
  'a read of the last write': sequentialHistory(put('a'), read('a'), put('b'), read('b')),
  'a read during a write sees the old value': [span(0, 1, put('a')), span(2, 9, put('b')), span(3, 4, read('a'))],
  'a read during a write sees the new value': [span(0, 1, put('a')), span(2, 9, put('b')), span(3, 4, read('b'))],
  'reads during two overlapping writes see them in either order': [
    span(0, 9, put('a')),
    span(0, 9, put('b')),
    span(1, 2, read('b')),
    span(3, 4, read('a')),
  ],
  'an operation that returns just as another begins overlaps it': [span(0, 5, put('a')), span(5, 6, read(null))],
  'a swap of the value that is there': sequentialHistory(put('a'), cas('a', 'b'), read('b')),
  'a swap on absence': sequentialHistory(cas(null, 'a'), read('a'), remove(true), cas(null, 'b'), read('b')),
  'two swaps on one value, that came back in between': sequentialHistory(
    put('a'),
    cas('a', 'b'),
    put('a'),
    cas('a', 'c'),
  ),
  'a refused swap that saw another value': sequentialHistory(put('a'), refused('x', 'b', 'a'), read('a')),
  'a refused swap that overlaps the write it saw': [span(0, 9, put('a')), span(1, 2, refused(null, 'b'))],
  'a deleted key is absent': sequentialHistory(put('a'), remove(true), read(null), remove(false)),
  'an unknown write that never took effect': sequentialHistory(put('a'), unknown(put('b')), read('a'), read('a')),
  'an unknown write that took effect late': sequentialHistory(
    put('a'),
    unknown(put('b')),
    read('a'),
    put('c'),
    read('b'),
  ),
  'an unknown delete that took effect late': sequentialHistory(put('a'), unknown(remove()), read('a'), read(null)),
  'an unknown swap that took effect': sequentialHistory(put('a'), unknown(cas('a', 'b')), read('a'), read('b')),
  'an unknown swap that was refused': sequentialHistory(put('a'), unknown(cas('x', 'b')), read('a')),
  'an unknown swap that waits for an unknown write': sequentialHistory(
    unknown(cas('a', 'b')),
    unknown(put('a')),
    read('b'),
  ),
  'an unknown write observed only by a delete': sequentialHistory(unknown(put('a')), remove(true), read(null)),
  'an unknown write observed only by a refused swap': sequentialHistory(
    unknown(put('a')),
    refused(null, 'b'),
    put('c'),
  ),
  'two unknown writes of one value, seen twice': sequentialHistory(
    unknown(put('a')),
    unknown(put('a')),
    read('a'),
    put('b'),
    read('a'),
  ),
};

const bad: Readonly<Record<string, OperationHistory>> = {
  'a stale read after a completed write': sequentialHistory(put('a'), put('b'), read('a')),
  'an absent key after a completed write': sequentialHistory(put('a'), read(null)),
  'a lost update': sequentialHistory(put('a'), cas('a', 'b'), put('c'), read('b')),
  'two swaps that both succeed on one value': [
    span(0, 1, put('a')),
    span(2, 9, cas('a', 'b')),
    span(3, 8, cas('a', 'c')),
  ],
  'two creations of one key': [span(0, 9, cas(null, 'a')), span(0, 9, cas(null, 'b'))],
  'a read of a value never written': sequentialHistory(put('a'), read('x')),
  'a read before the write it saw': sequentialHistory(read('a'), put('a')),
  'a value that goes back': [span(0, 1, put('a')), span(2, 9, put('b')), span(3, 4, read('b')), span(5, 6, read('a'))],
  'two readers that disagree about the order of two writes': [
    span(0, 1, put('a')),
    span(0, 1, put('b')),
    span(2, 3, read('a')),
    span(4, 5, read('b')),
  ],
  'an unknown write that was seen and then unseen': sequentialHistory(
    put('a'),
    unknown(put('b')),
    read('b'),
    read('a'),
  ),
  'an unknown write that took effect twice': sequentialHistory(unknown(put('b')), read('b'), put('a'), read('b')),
  'an unknown write that was seen before it was called': sequentialHistory(read('b'), unknown(put('b'))),
  'an unknown delete that took effect twice': sequentialHistory(
    put('a'),
    unknown(remove()),
    read(null),
    put('b'),
    read('b'),
    read(null),
  ),
  'an unknown swap that took effect on another value': sequentialHistory(put('a'), unknown(cas('x', 'b')), read('b')),
  'a refused swap that saw the value it expected': sequentialHistory(put('a'), refused('a', 'b', 'a')),
  'a refused swap where the expected value was there': sequentialHistory(put('a'), refused('a', 'b')),
  'a refused swap that saw a value that was not there': sequentialHistory(put('a'), put('b'), refused('x', 'c', 'a')),
  'a refused swap that changed the value': sequentialHistory(put('a'), refused('x', 'b', 'a'), read('b')),
  'a read of the old value after a delete': sequentialHistory(put('a'), remove(), read('a')),
  'a delete that found nothing where a value was': sequentialHistory(put('a'), remove(false)),
  'a delete that found something where nothing was': sequentialHistory(put('a'), remove(), remove(true)),
};

for (const [name, history] of Object.entries(good)) test(`linearizable: ${name}`, (t) => t.true(isGood(history)));
for (const [name, history] of Object.entries(bad)) test(`not linearizable: ${name}`, (t) => t.false(isGood(history)));

test('the order of the records in a history does not matter', (t) => {
  for (const history of Object.values(good)) t.true(isGood([...history].reverse()));
  for (const history of Object.values(bad)) t.false(isGood([...history].reverse()));
});

test('the verdicts are the same without a footprint', (t) => {
  const { footprint: _, ...model } = registerModel;
  for (const [name, history] of Object.entries(good)) t.true(checkHistory(history, { model }).ok, name);
  for (const [name, history] of Object.entries(bad)) t.false(checkHistory(history, { model }).ok, name);
});

test('keys are independent, and the failing key is named', (t) => {
  const fine = [span(0, 1, put('a'), 'x'), span(2, 3, read('a'), 'x')];
  t.deepEqual(checkHistory([...fine, span(1, 2, read(null), 'y')]), { ok: true, operations: 3, keys: 2 });
  const stale = [span(0, 1, put('a'), 'y'), span(2, 3, read(null), 'y')];
  t.like(checkHistory([...fine, ...stale]), { ok: false, key: 'y', operations: stale });
});

test('a read without a response constrains nothing', (t) => {
  t.deepEqual(checkHistory(sequentialHistory(put('a'), unknown(read('x')))), { ok: true, operations: 2, keys: 1 });
});

test('an exhausted step budget gives no verdict, unless another key fails', (t) => {
  const history = sequentialHistory(put('a'), read('a'), put('b'), read('b'));
  t.deepEqual(checkHistory(history, { maxSteps: 3 }), { ok: 'unknown', key: 'k' });
  const nobodyWrote = span(0, 1, read('x'), 'other');
  t.like(checkHistory([...history, nobodyWrote], { maxSteps: 3 }), { ok: false, key: 'other' });
});

test('another model may allow what a register does not', (t) => {
  const forgetful = { init: () => null, step: () => null, key: () => '' };
  t.true(checkHistory(sequentialHistory(put('a'), read('x')), { model: forgetful }).ok);
});

test('a malformed history is rejected', (t) => {
  t.throws(() => checkHistory([span(5, 4, put('a'))]), { message: /completed is not after invoked/ });
  t.throws(() => checkHistory([{ ...span(0, 1, unknown(put('a'))), completed: 1 }]), { message: /endless/ });
  t.throws(() => checkHistory([{ ...span(0, 1, put('a')), completed: Number.POSITIVE_INFINITY }]), {
    message: /endless/,
  });
});
