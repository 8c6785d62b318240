/**
 * Goal: each checker accepts a correct history, and explains an incorrect one with as few operations as possible.
 * Method: short fixed histories, each wrong in one way.
 */
import test from '#ava';
import {
  checkCounter,
  checkRegister,
  checkResponse,
  checkSealed,
  checkSet,
  type RecordedOperation,
} from '../../../../src/tools/checker/index.js';
import {
  failedOutcome,
  okOutcome,
  operationsOf,
  readOutcome,
  unknownOutcome,
} from '../../../support/chaos/chaos-operations.js';
import { finds, type Judge, passes } from '../../../support/chaos/expected-violations.js';

// Registers

const registers: Judge = (operations) => checkRegister(operations).violations;
const register = operationsOf('register');
const [v1, v2] = [register.put('a', 0, 1, '1'), register.put('a', 2, 3, '2')];
const cas = (startMs: number, expected: string, value: string, outcome = okOutcome()) =>
  register.make('b', startMs, startMs + 1, { op: 'put', value, ifValue: expected }, outcome);

test(
  'register: an unknown write may or may not be visible, and a possibly stale read proves nothing',
  passes(registers, [
    v1,
    register.put('a', 2, 3, '2', unknownOutcome),
    register.read('b', 4, 5, '1'),
    register.read('b', 10, 11, '2'),
    register.read('b', 12, 13, '1', { maybeStale: true, level: 'quorum' }),
    cas(14, '2', '3'),
    register.put('c', 16, 17, '9', failedOutcome),
  ]),
);
const stale = register.read('b', 4, 5, '1');
test(
  'register: a stale read is shown with the write it missed',
  finds(registers, [v1, v2, stale, register.read('c', 6, 7, '2')], /these 3 operations.*returned 1 after put 2/, [
    v1,
    v2,
    stale,
  ]),
);
const lost = cas(4, '1', '3');
test(
  'register: a compare-and-swap that succeeded on an overwritten value',
  finds(registers, [v1, v2, lost], /cas 1 → 3 by b was done after put 2/, [v1, v2, lost]),
);
const ghost = register.put('a', 2, 3, '7', failedOutcome);
const seesGhost = register.read('b', 4, 5, '7');
test(
  'register: a write that definitely failed must not be visible',
  finds(registers, [v1, ghost, seesGhost], /returned 7, whose write certainly did not happen/, [ghost, seesGhost]),
);
const [early, late] = [register.read('b', 2, 3, '2'), register.read('c', 4, 5, '1')];
const slow = register.put('a', 1.5, 9, '2');
test(
  'register: a write that one read sees and a later read does not',
  finds(registers, [v1, slow, early, late], /nothing explains/, [v1, slow, early, late]),
);

// Counters

const counter = operationsOf('counter');
const one = counter.incr('a', 0, 1, 1);
const two = counter.incr('b', 2, 3, 2);
test(
  'counter: numbers in real-time order, with reads in between',
  passes(checkCounter, [
    one,
    counter.make('c', 0, 9, { op: 'incr', by: 1, requestId: 'x' }, unknownOutcome),
    counter.make('d', 10, 11, { op: 'incr', by: 1, requestId: 'x' }, okOutcome({ number: 3 })),
    two,
    counter.read('a', 4, 5, '2'),
    counter.read('a', 12, 13, '3'),
  ]),
);
const behind = counter.read('c', 4, 5, '1');
test('counter: a read that misses an acknowledged increment', (t) => {
  const [first] = checkCounter([one, two, behind]);
  t.regex(first?.description ?? '', /read by c showed 1 after b was told 2/);
  t.deepEqual(first?.operations, [two, behind]);
});
const again = counter.incr('c', 2, 4, 2);
test('counter: the same number twice', (t) => {
  const [first] = checkCounter([one, two, again]);
  t.regex(first?.description ?? '', /both answered 2/);
  t.deepEqual(first?.operations, [two, again]);
});
const skipped = counter.incr('b', 2, 3, 3);
test(
  'counter: off by one, because an increment was applied twice',
  finds(checkCounter, [one, skipped], /was told 3 though only 2 increments/, [one, skipped]),
);
const total = counter.read('c', 20, 21, '1');
test('counter: a final count below the number of acknowledged increments', (t) => {
  const overlapping = [
    counter.incr('a', 0, 9, 1),
    counter.make('b', 0, 8, { op: 'incr', by: 1 }, okOutcome({ number: 1 })),
  ];
  t.true(
    checkCounter([...overlapping, total]).some(({ description }) =>
      /2 increments had been acknowledged/.test(description),
    ),
  );
});
test('counter: an increment that definitely failed does not count', (t) => {
  const none = counter.make('a', 0, 1, { op: 'incr', by: 1 }, failedOutcome);
  t.regex(checkCounter([none, counter.read('b', 2, 3, '1')])[0]?.description ?? '', /only 0 increments/);
});

// Sets

const set = operationsOf('set');
const [added, absent] = [set.put('a', 0, 1, 'e'), set.read('b', 2, 3, null)];
const [there, notAdded] = [set.read('b', 2, 3, 'e'), set.put('a', 0, 1, 'e', failedOutcome)];
test('set: an acknowledged element is present', passes(checkSet, [added, there, set.read('b', 0, 1, null)]));
test(
  'set: an element with an unknown outcome may be present',
  passes(checkSet, [set.put('a', 0, 1, 'e', unknownOutcome), there]),
);
test(
  'set: an element with an unknown outcome may be absent',
  passes(checkSet, [set.put('a', 0, 1, 'e', unknownOutcome), absent]),
);
test('set: a lost add', finds(checkSet, [added, absent], /acknowledged to a, is not there/, [added, absent]));
test('set: a refused add that took effect', finds(checkSet, [notAdded, there], /certainly failed/, [notAdded, there]));
test(
  'set: an element with a value that no client wrote',
  finds(checkSet, [added, set.read('b', 2, 3, 'f')], /holds f, which nobody wrote/, [added, set.read('b', 2, 3, 'f')]),
);

// Single responses and sealed keys

const session = operationsOf('session');
const get = (call: Partial<Extract<RecordedOperation['call'], { op: 'get' }>>, more: object) =>
  session.make('a', 0, 1, { op: 'get', level: 'linearizable', ...call }, readOutcome('1', more));
test('a read may be served at a stronger level than requested, but at a weaker one only if allowed', (t) => {
  t.deepEqual(checkResponse(get({ level: 'lease' }, {})), []);
  t.deepEqual(checkResponse(get({ available: true }, { level: 'one', maybeStale: true })), []);
  t.is(checkResponse(get({}, { level: 'quorum' })).length, 1);
  t.is(checkResponse(get({}, { maybeStale: true })).length, 1);
  t.is(
    checkResponse(get({ level: 'one', maxStalenessMs: 50 }, { level: 'one', maybeStale: true, stalenessMs: 51 }))
      .length,
    1,
  );
  t.is(checkResponse(get({ level: 'one', maxStalenessMs: 50 }, { level: 'one', maybeStale: true })).length, 1);
});
test('a sealed key keeps its value and its revision', (t) => {
  const read = (startMs: number, value: string | null, revision: number) =>
    set.read('a', startMs, startMs + 1, value, { revision });
  t.deepEqual(checkSealed(read(0, '1', 4), read(9, '1', 4)), []);
  t.is(checkSealed(read(0, '1', 4), read(9, null, 0)).length, 1);
  t.is(checkSealed(read(0, '1', 4), read(9, '1', 5)).length, 1);
});
