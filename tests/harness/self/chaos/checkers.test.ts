/**
 * Goal: each checker accepts a correct history, and explains an incorrect one with as few operations as possible.
 * Method: short fixed histories, each wrong in one way.
 */
import test from '#ava';
import {
  failedOutcome,
  okOutcome,
  operationsOf,
  readOutcome,
  refusedOutcome,
  unknownOutcome,
} from '../../../support/chaos/chaos-operations.js';
import { finds, passes } from '../../../support/chaos/expected-violations.js';
import { checkBank, checkFreshness, checkList, checkRetries } from '../../chaos/index.js';

// Lists

const list = operationsOf('list');
const a = list.append('a', 0, 1, 'a,', okOutcome({ number: 2 }));
const b = list.append('b', 2, 3, 'b,', okOutcome({ number: 4 }));
test(
  'list: each token appears once, in real-time order, and every state is a prefix of the next',
  passes(checkList, [
    a,
    b,
    list.append('c', 2, 9, 'c,', unknownOutcome),
    list.append('c', 2, 3, 'd,', failedOutcome),
    list.read('a', 4, 5, 'a,b,'),
    list.read('a', 6, 7, 'a,b,c,'),
    list.read('a', 4, 5, 'a,', { maybeStale: true, level: 'quorum' }),
  ]),
);
const doubled = list.read('c', 4, 5, 'a,b,a,');
test(
  'list: a duplicated token',
  finds(checkList, [a, b, doubled], /a, appended once by a, is there twice/, [a, doubled]),
);
const missing = list.read('c', 4, 5, 'a,');
test(
  'list: a lost append',
  finds(checkList, [a, b, missing], /b was acknowledged to b and is not there/, [b, missing]),
);
test(
  'list: concurrent appends may appear in either order',
  passes(checkList, [
    list.append('a', 0, 5, 'a,', okOutcome({ number: 4 })),
    list.append('b', 2, 3, 'b,', okOutcome({ number: 2 })),
    list.read('c', 6, 7, 'b,a,'),
  ]),
);
const [b1, a1] = [
  list.append('b', 2, 3, 'b,', okOutcome({ number: 2 })),
  list.append('a', 0, 1, 'a,', okOutcome({ number: 4 })),
];
const reversed = list.read('c', 4, 5, 'b,a,');
test(
  'list: an order that contradicts real time',
  finds(checkList, [a1, b1, reversed], /a stands behind b, though it was acknowledged before/, [a1, b1, reversed]),
);
const [before, after] = [list.read('a', 4, 5, 'a,b,'), list.read('a', 6, 7, 'b,a,')];
test('list: reordered tokens', (t) => {
  const [first] = checkList([
    list.append('a', 0, 9, 'a,', unknownOutcome),
    list.append('b', 0, 9, 'b,', unknownOutcome),
    before,
    after,
  ]);
  t.regex(first?.description ?? '', /does not begin with/);
  t.deepEqual(first?.operations, [before, after]);
});
const shrunk = list.read('b', 6, 7, 'a,');
test('list: a read that is older than an earlier read', (t) => {
  const [first] = checkList([a, list.append('b', 2, 30, 'b,', unknownOutcome), before, shrunk]);
  t.regex(first?.description ?? '', /shows 1 token after a had read 2 tokens/);
  t.deepEqual(first?.operations, [before, shrunk]);
});
test('list: a token from a failed append', (t) => {
  const never = list.append('a', 0, 1, 'a,', failedOutcome);
  const read = list.read('b', 2, 3, 'a,');
  finds(checkList, [never, read], /a is there though its append certainly failed/, [never, read])(t);
});
test('list: an append that returned the wrong length', (t) => {
  const wrong = list.append('a', 0, 1, 'a,', okOutcome({ number: 7 }));
  finds(checkList, [wrong, missing], /ends at byte 2, but its append was answered that the list had 7/, [
    wrong,
    missing,
  ])(t);
});

// Banks

const bank = operationsOf('bank');
const state = (version: number, by: string, accounts = [200, 200, 200, 200, 200]) =>
  JSON.stringify({ version, by, accounts });
const transfer = (client: string, startMs: number, text: string, outcome = okOutcome()) =>
  bank.make(client, startMs, startMs + 1, { op: 'put', value: text, ifRevision: 1 }, outcome);
const [t0, t1] = [transfer('a', 0, state(0, 'x')), transfer('b', 2, state(1, 'y', [100, 300, 200, 200, 200]))];
test(
  'bank: the total is constant and versions increase',
  passes(checkBank, [
    t0,
    t1,
    bank.read('a', 4, 5, state(1, 'y', [100, 300, 200, 200, 200])),
    bank.read('c', 0, 5, null),
  ]),
);
const poorer = bank.read('c', 4, 5, state(1, 'y', [100, 200, 200, 200, 200]));
test('bank: a changed total', (t) => {
  const [first] = checkBank([t0, t1, poorer]);
  t.regex(first?.description ?? '', /a total of 900, not 1000/);
  t.deepEqual(first?.operations, [poorer]);
});
const clash = transfer('c', 2, state(1, 'z'));
test('bank: a lost update', finds(checkBank, [t0, t1, clash], /y and z both made version 1/, [t1, clash]));
const old = bank.read('c', 4, 5, state(0, 'x'));
test('bank: a stale read', finds(checkBank, [t0, t1, old], /c read version 0 after b had version 1/, [t1, old]));
const refusedTransfer = bank.make('c', 2, 3, { op: 'put', value: state(1, 'q'), ifRevision: 1 }, refusedOutcome);
const seesRefused = bank.read('a', 4, 5, state(1, 'q'));
test(
  'bank: a refused transfer that is visible',
  finds(checkBank, [t0, refusedTransfer, seesRefused], /transfer q, which was refused/, [refusedTransfer, seesRefused]),
);

// Sessions and staleness bounds

const session = operationsOf('session');
const at = (
  client: string,
  startMs: number,
  value: string | null,
  revision: number,
  level: 'one' | 'quorum' | 'linearizable',
  maybeStale: boolean,
  stalenessMs?: number,
) =>
  session.make(
    client,
    startMs,
    startMs + 1,
    { op: 'get', level },
    readOutcome(value, { revision, level, maybeStale, ...(stalenessMs === undefined ? {} : { stalenessMs }) }),
  );
const [w1, w2] = [
  session.put('w', 0, 1, '1', okOutcome({ revision: 5 })),
  session.put('w', 2, 3, '2', okOutcome({ revision: 9 })),
];
test(
  'session: another client may read an older value, but the same client may not',
  passes(checkFreshness, [
    w1,
    w2,
    at('r', 4, '1', 5, 'one', true),
    at('r', 6, '2', 9, 'one', true),
    at('s', 8, null, 0, 'one', true, 10),
    at('r', 10, '1', 5, 'quorum', true),
  ]),
);
const [ahead, back] = [at('r', 4, '2', 9, 'linearizable', false), at('r', 6, '1', 5, 'one', true)];
test(
  'session: a read that violates monotonic reads',
  finds(checkFreshness, [w1, w2, ahead, back], /A session went back: .* by r returned 1 \(revision 5\)/, [ahead, back]),
);
const own = at('w', 4, '1', 5, 'one', true);
test(
  'session: a read that violates read-your-writes',
  finds(checkFreshness, [w1, w2, own], /A session went back/, [w2, own]),
);
const claimed = at('r', 4, '1', 5, 'quorum', false);
test(
  'session: a stale response that claims to be linearizable',
  finds(checkFreshness, [w1, w2, claimed], /stale answer called linearizable/, [w2, claimed]),
);
const aged = at('r', 100, '1', 5, 'one', true, 50);
test(
  'session: a read that is older than its staleness bound',
  finds(checkFreshness, [w1, w2, aged], /Older than it says.*97 ms before/, [w2, aged]),
);
const foreign = at('r', 4, '7', 9, 'one', true);
test(
  'session: a value that was never written',
  finds(checkFreshness, [w1, w2, foreign], /which nobody wrote/, [foreign]),
);
const renumbered = at('r', 4, '2', 11, 'one', true);
test(
  'session: a value with the wrong revision',
  finds(checkFreshness, [w1, w2, renumbered], /written as revision 9/, [w2, renumbered]),
);

// Retried writes

const retry = operationsOf('retry');
const put = (startMs: number, requestId: string, value: string, outcome = okOutcome()) =>
  retry.make('a', startMs, startMs + 1, { op: 'put', value, requestId }, outcome);
const x = put(0, 'x', '1', okOutcome({ revision: 3 }));
const y = put(2, 'y', '2', okOutcome({ revision: 4 }));
test(
  'retry: a retry gets the first response and changes nothing',
  passes(checkRetries, [x, y, put(4, 'x', '1', okOutcome({ revision: 3 })), retry.read('b', 6, 7, '2')]),
);
test(
  'retry: attempts without a definite response are not compared',
  passes(checkRetries, [
    put(0, 'x', '1', unknownOutcome as never),
    put(2, 'x', '1'),
    put(4, 'x', '1', failedOutcome as never),
    retry.read('b', 6, 7, '1'),
  ]),
);
const other = put(4, 'x', '1', okOutcome({ revision: 7 }));
test(
  'retry: a response that differs from the first',
  finds(checkRetries, [x, y, other, retry.read('b', 6, 7, '2')], /answered ok \(revision 7\), not ok \(revision 3\)/, [
    x,
    other,
  ]),
);
const overwritten = retry.read('b', 6, 7, '1');
const repeat = put(4, 'x', '1', okOutcome({ revision: 3 }));
test(
  'retry: a retried write that was applied again',
  finds(checkRetries, [x, y, repeat, overwritten], /holds 1, not 2/, [x, y, repeat, overwritten]),
);
test('retry: a condition that was evaluated wrongly', (t) => {
  const wrong = retry.make('a', 2, 3, { op: 'put', value: '2', ifAbsent: true, requestId: 'z' }, okOutcome());
  finds(checkRetries, [x, wrong], /decided wrongly/, [x, wrong])(t);
});
