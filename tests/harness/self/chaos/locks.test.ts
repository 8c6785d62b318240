/**
 * Goal: the lock checker accepts the legitimate consequences of a paused holder, and reports each kind of violation.
 * Method: short fixed histories, each wrong in one way.
 */
import test from '#ava';
import type { LockCall, RecordedOutcome } from '../../../../src/tools/checker/index.js';
import { checkLocks, FencedResource } from '../../chaos/index.js';
import type { LockOperation } from '../../chaos/operation-kinds.js';

const ok = (revision = 0): RecordedOutcome => ({ kind: 'ok', revision });
const refused: RecordedOutcome = { kind: 'refused', revision: 0 };

function deed(client: string, startMs: number, endMs: number, call: LockCall, outcome = ok()): LockOperation {
  return { workload: 'lock', client, host: client, shard: 1, key: 'lock/0', call, startMs, endMs, outcome };
}
const take = (client: string, atMs: number, fencing: number): LockOperation =>
  deed(client, atMs - 1, atMs, { op: 'lock', ttlMs: 1000 }, ok(fencing));
const hold = (
  client: string,
  startMs: number,
  endMs: number,
  fencing: number,
  end: Extract<LockCall, { op: 'hold' }>['end'] = 'released',
): LockOperation => deed(client, startMs, endMs, { op: 'hold', fencing, end });
const use = (client: string, atMs: number, fencing: number, what: 'read' | 'write', number: number, outcome = ok()) =>
  deed(client, atMs, atMs, { op: 'guard', fencing, what, number }, outcome);

/** Expects exactly one violation, with this message and these operations in this order. */
const finds = (words: RegExp, operations: readonly LockOperation[]) =>
  test(`found: ${words.source}`, (t) => {
    const violations = checkLocks(operations);
    t.is(violations.length, 1, violations.map(({ description }) => description).join('\n'));
    t.regex(violations[0]?.description ?? '', words);
    t.deepEqual(violations[0]?.operations, operations);
  });

test('fencing off a holder that paused beyond its lease is not a violation', (t) => {
  const history = [
    take('a', 10, 5),
    use('a', 11, 5, 'read', 0),
    hold('a', 10, 12, 5, 'over'),
    take('b', 2000, 7),
    use('b', 2001, 7, 'read', 0),
    use('a', 2002, 5, 'write', 0, refused),
    use('b', 2003, 7, 'write', 1),
    hold('b', 2000, 2010, 7),
  ];
  t.deepEqual(checkLocks(history), []);
});

finds(/a \(#5\) and b \(#7\) were both sure of it for 0.003 s/, [hold('a', 10, 20, 5), hold('b', 17, 30, 7)]);
finds(/b \(#5\) got it after a \(#7\): numbers do not rise/, [hold('a', 10, 20, 7), hold('b', 30, 40, 5)]);
finds(/a and b both got it as #5/, [take('a', 10, 5), take('b', 20, 5)]);
finds(/renewed it in time, and a node said that it is over/, [hold('a', 10, 20, 5, 'cutShort')]);
finds(/a lost its place in line, and did not take a new one/, [
  deed('a', 0, 900, { op: 'lock', ttlMs: 1000 }, { kind: 'failed', code: 'LEASE_OVER' }),
]);
finds(/its signal did not say so/, [hold('a', 10, 20, 5, 'unsaid')]);
finds(/the write of a \(#5\) was refused while he was sure of it/, [
  use('b', 11, 7, 'read', 0),
  use('a', 12, 5, 'write', 0, refused),
  hold('a', 10, 20, 5),
]);
finds(/a read of a \(#5\) was taken after one of b \(#7\)/, [use('b', 11, 7, 'read', 0), use('a', 12, 5, 'read', 0)]);
finds(/b \(#7\) has written 1, not 2/, [use('a', 11, 5, 'write', 1), use('b', 12, 7, 'write', 1)]);
finds(/b \(#7\) has read 0, not 1/, [use('a', 11, 5, 'write', 1), use('b', 12, 7, 'read', 0)]);
const takeLast = (startMs: number, endMs: number, outcome: RecordedOutcome): LockOperation =>
  deed('a', startMs, endMs, { op: 'lock', ttlMs: 1000, isLast: true }, outcome);
const inVain: RecordedOutcome = { kind: 'failed', code: 'TIMEOUT' };
finds(/all faults were over, and a did not get it within 20.000 s/, [
  takeLast(0, 5000, inVain),
  takeLast(5000, 20_000, inVain),
]);

test('the final acquisition of a lock may take several attempts', (t) => {
  t.deepEqual(checkLocks([takeLast(0, 5000, inVain), takeLast(5000, 6000, ok(7))]), []);
});

test("a holder replaced between its read and its write is fenced off by its successor's read", (t) => {
  const file = new FencedResource();
  t.deepEqual(file.access({ op: 'guard', fencing: 5, what: 'read', number: 0 }), { isAccepted: true, number: 0 });
  t.deepEqual(file.access({ op: 'guard', fencing: 7, what: 'read', number: 0 }), { isAccepted: true, number: 0 });
  t.deepEqual(file.access({ op: 'guard', fencing: 5, what: 'write', number: 1 }), { isAccepted: false, number: 0 });
  t.deepEqual(file.access({ op: 'guard', fencing: 7, what: 'write', number: 1 }), { isAccepted: true, number: 1 });
});
