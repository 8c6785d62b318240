/**
 * Goal: the clients' history determines which values a leaderless key must and must not hold. A result that could go
 * either way is not a violation.
 */
import test from '#ava';
import {
  checkLastWriteWins,
  checkSiblings,
  counterBounds,
  type LeaderlessWriteRecord,
} from '../../checker/leaderless.js';

const write = (
  value: string | null,
  invoked: number,
  more: Partial<LeaderlessWriteRecord> = {},
): LeaderlessWriteRecord => ({
  invoked,
  completed: invoked + 5,
  mayRepeat: false,
  value,
  seenValues: [],
  mayReplace: [],
  ...more,
});
const unknown = { completed: Number.POSITIVE_INFINITY };

const inValues = (writes: readonly LeaderlessWriteRecord[], found: readonly string[]): readonly string[] =>
  checkSiblings(writes, found).map(({ kind, value }) => `${kind} ${value}`);
const inNewest = (writes: readonly LeaderlessWriteRecord[], found: string | null): readonly string[] =>
  checkLastWriteWins(writes, found, 50).map(({ kind, value }) => `${kind} ${value}`);

test('an acknowledged value remains until a write that may have seen it replaces it', (t) => {
  const a = write('a', 0);
  const b = write('b', 100);
  t.deepEqual(inValues([a, b], ['a', 'b']), []);
  t.deepEqual(inValues([a, b], ['b']), ['lost a']);
  t.deepEqual(inValues([a, write('b', 100, { seenValues: ['a'] })], ['b']), []);
  t.deepEqual(inValues([a, write('b', 100, { mayReplace: 'everything' })], ['b']), []);
  t.deepEqual(inValues([write('a', 200), write('b', 100, { mayReplace: 'everything' })], ['b']), ['lost a']);
  t.deepEqual(inValues([a, write(null, 100, { ...unknown, mayReplace: ['a'] })], []), []);
  t.deepEqual(inValues([write('a', 0, unknown)], []), [], 'what is unknown need not be there');
  t.deepEqual(inValues([write('a', 0, unknown)], ['a']), []);
});

test('a replaced value does not return, unless its write was sent twice', (t) => {
  const b = write('b', 100, { seenValues: ['a'] });
  t.deepEqual(inValues([write('a', 0), b], ['a', 'b']), ['back a']);
  t.deepEqual(inValues([write('a', 0, { mayRepeat: true }), b], ['a', 'b']), []);
  t.deepEqual(inValues([write('a', 0), { ...b, ...unknown }], ['a']), [], 'it may not have happened');
  t.deepEqual(inValues([write('a', 0), write('a', 50), b], ['a', 'b']), [], 'which of the two was seen nobody knows');
  t.deepEqual(inValues([b], ['b', 'c']), ['never written c']);
});

test('the last-write-wins value is not older than an acknowledged write, by clock or by causality', (t) => {
  const a = write('a', 0);
  t.deepEqual(inNewest([a, write('b', 100)], 'b'), []);
  t.deepEqual(inNewest([a, write('b', 100)], 'a'), ['older a']);
  t.deepEqual(inNewest([a, write('b', 30)], 'a'), [], 'clocks may differ by so much');
  t.deepEqual(inNewest([a, write('b', 30, { seenValues: ['a'] })], 'a'), ['older a']);
  t.deepEqual(inNewest([{ ...a, mayRepeat: true }, write('b', 100)], 'a'), []);
  t.deepEqual(inNewest([a, write(null, 100)], null), []);
  t.deepEqual(inNewest([a, write(null, 100), write('b', 200)], null), ['older null']);
  t.deepEqual(inNewest([a], null), ['lost null']);
  t.deepEqual(inNewest([a], 'b'), ['never written b']);
  t.deepEqual(inNewest([], null), []);
});

test('a counter is the sum of the acknowledged increments and any subset of the unknown ones', (t) => {
  const increments = [5, -1].map((by) => ({ by, isAcknowledged: true }));
  t.deepEqual(counterBounds(increments), { min: 4, max: 4 });
  const open = [2, 3, -4].map((by) => ({ by, isAcknowledged: false }));
  t.deepEqual(counterBounds([...increments, ...open]), { min: 0, max: 9 });
});
