/** Goal: the set of announced subjects is exact, small and bounded. Method: enough subjects to resize it many times. */
import test from '#ava';
import { SubjectSet } from '../../../../../src/protocol/transport/wire-client/subject-set.js';

function apply(set: SubjectSet, method: 'add' | 'delete', subjects: readonly string[]): void {
  for (const subject of subjects) {
    const line = Buffer.from(`LS+ ${subject}\r\n`);
    set[method](line, 4, line.length - 2);
  }
}

test('the set knows exactly its subjects while it grows and shrinks', (t) => {
  const set = new SubjectSet();
  const emptyBytes = set.bytes;
  const all = Array.from({ length: 6000 }, (_, index) => `fleet.commands.${index}`);
  apply(set, 'add', [...all, ...all]);
  t.true(set.bytes <= 22 * all.length);
  for (const step of [1, 2, 8, 64]) {
    apply(
      set,
      'delete',
      all.filter((_, index) => index % step !== 0),
    );
    t.deepEqual(
      all.filter((subject, index) => set.has(subject) !== (index % step === 0)),
      [],
    );
  }
  apply(set, 'delete', all);
  t.is(set.bytes, emptyBytes);
});

test('similar subjects are told apart, at any length', (t) => {
  const set = new SubjectSet();
  const long = 'é'.repeat(30_000);
  const added = ['ab', `a${long}a`];
  apply(set, 'add', added);
  t.deepEqual(
    [...added, '', 'a', 'ba', 'ab\0', `b${long}a`, `a${long}b`].filter((subject) => set.has(subject)),
    added,
  );
});

test('a full set ignores new subjects until one leaves', (t) => {
  const set = new SubjectSet(2);
  apply(set, 'add', ['a', 'b', 'c']);
  t.true(set.isFull);
  apply(set, 'delete', ['a']);
  apply(set, 'add', ['d']);
  t.deepEqual(
    ['a', 'b', 'c', 'd'].filter((subject) => set.has(subject)),
    ['b', 'd'],
  );
});
