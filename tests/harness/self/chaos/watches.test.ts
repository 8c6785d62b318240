/**
 * Goal: the watch checker accepts every legitimate event sequence and detects each kind of wrong one. Method: short
 * fixed histories.
 */
import test from '#ava';
import type { RecordedOperation, RecordedWatchEvent } from '../../../../src/tools/checker/index.js';
import { failedOutcome, okOutcome, operationsOf, unknownOutcome } from '../../../support/chaos/chaos-operations.js';
import { checkWatches } from '../../chaos/index.js';
import type { ReceivedWatchEvent } from '../../chaos/operation-kinds.js';
import { delaysByKind, delaysOf } from '../../chaos/watching/index.js';

const writes = (key: string) => {
  const { make } = operationsOf('watch', key);
  return {
    put: (atMs: number, value: string, revision: number, ttlMs?: number): RecordedOperation =>
      make(
        'a',
        atMs,
        atMs + 1,
        { op: 'put', value, ...(ttlMs === undefined ? {} : { ttlMs }) },
        okOutcome({ revision }),
      ),
    lost: (atMs: number, value: string, outcome = unknownOutcome): RecordedOperation =>
      make('a', atMs, atMs + 1, { op: 'put', value }, outcome),
    remove: (atMs: number, revision: number, found = true): RecordedOperation =>
      make('a', atMs, atMs + 1, { op: 'delete' }, okOutcome({ revision, found })),
  };
};
const k = writes('k');
const l = writes('l');

/** An event that is received at `atMs`. It was requested at the same time, unless `startMs` is given. */
const hears =
  (client: string) =>
  (
    atMs: number,
    what: RecordedWatchEvent['what'],
    key = '',
    revision = 0,
    more: Partial<RecordedWatchEvent> = {},
    startMs = atMs,
  ): ReceivedWatchEvent => ({
    workload: 'watch',
    client,
    host: 'n1',
    shard: key === '' ? 0 : 1,
    key,
    call: { op: 'hear', what, ...more },
    startMs,
    endMs: atMs,
    outcome: { kind: 'ok', revision },
  });
const w = hears('w1');
const scan = hears('scan');
const value = (text: string) => ({ value: text });

const words = (operations: readonly RecordedOperation[], received: readonly ReceivedWatchEvent[]): readonly string[] =>
  checkWatches(operations, received).map(({ description }) => description);

test('a legitimate event sequence passes', (t) => {
  const operations = [
    k.put(0, '1', 1),
    k.put(2, '2', 2),
    k.lost(4, '3'),
    l.put(6, 'x', 4, 100),
    k.remove(8, 5),
    k.remove(9, 6, false),
    k.put(20, '4', 8),
    l.lost(22, 'never', failedOutcome),
  ];
  const received = [
    w(1, 'begin'),
    // The first value was overwritten before it was delivered. The third was written but never acknowledged.
    w(3, 'put', 'k', 2, value('2')),
    w(3, 'caughtUp'),
    w(5, 'put', 'k', 3, value('3')),
    w(7, 'put', 'l', 4, value('x')),
    w(8, 'put', 'l', 4, value('x')),
    w(10, 'del', 'k', 5),
    w(10, 'caughtUp', '', 0, { isFresh: true }, 9.5),
    w(12, 'expire', 'l', 7),
    w(13, 'reset'),
    w(21, 'put', 'k', 8, value('4')),
    w(30, 'caughtUp', '', 0, { isFresh: true }, 25),
    w(40, 'last'),
    scan(35, 'begin'),
    scan(36, 'put', 'k', 8, value('4')),
    scan(36, 'caughtUp', '', 0, { isFresh: true }, 35),
  ];
  t.deepEqual(words(operations, received), []);
});

test('an older event after a newer one is a violation, except after a reset', (t) => {
  const operations = [k.put(0, '1', 1), k.put(2, '2', 2)];
  const events = [w(0, 'begin'), w(3, 'put', 'k', 2, value('2'))];
  const older = w(5, 'put', 'k', 1, value('1'));
  const [violation, ...others] = checkWatches(operations, [...events, older]);
  t.regex(violation?.description ?? '', /w1 hears put 1: #1 of k after it had heard of revision 2/);
  t.deepEqual(violation?.operations, [events[1], older]);
  t.is(violation?.culprit, older);
  t.is(others.length, 0);
  t.deepEqual(words(operations, [...events, w(4, 'reset'), older]), []);
});

const written = [k.put(0, '1', 1), k.lost(2, '2', failedOutcome), l.put(4, '3', 5)];
for (const [event, found] of [
  [w(9, 'put', 'k', 3, value('nobody')), /which nobody wrote there/],
  [w(9, 'put', 'k', 5, value('3')), /which nobody wrote there/],
  [w(9, 'put', 'k', 3, value('2')), /certainly did not happen/],
  [w(9, 'put', 'k', 2, value('1')), /written at revision 1/],
  [w(0, 'put', 'l', 5, value('3')), /which nobody wrote there/],
  [w(9, 'del', 'k', 3), /which nobody did/],
  [w(9, 'expire', 'k', 3), /nothing had a time to live/],
] as const) {
  test(`an event that no write explains is found: ${event.call.what} ${event.call.value} at ${event.endMs}`, (t) => {
    const all = words(written, [w(0, 'begin'), event]);
    t.is(all.length, 1, all.join('\n'));
    t.regex(all[0] ?? '', found);
  });
}

test('a caught-up watcher has every change of a shard up to the newest revision that it received', (t) => {
  const operations = [k.put(0, '1', 1), k.put(2, '2', 2), l.put(4, 'x', 3), l.put(20, 'y', 9)];
  const first = [w(0, 'begin'), w(1, 'put', 'k', 1, value('1'))];
  const then = [w(5, 'put', 'l', 3, value('x')), w(5, 'caughtUp')];
  t.deepEqual(words(operations, [...first, ...then.slice(0, 1)]), []);
  const [what] = words(operations, [...first, ...then]);
  t.regex(what ?? '', /caught up, and still has revision 1 of k: it misses put 2/);
  t.regex(words(operations, [w(0, 'begin'), ...then])[0] ?? '', /has nothing there of k: it misses put/);
  // The key was deleted, so the watcher need not have it.
  t.deepEqual(words([...operations, k.remove(3, 4)], [w(0, 'begin'), ...then]), []);
  // Another watcher received a write that was never acknowledged, which makes it a known change.
  const other = hears('w2');
  const unsure = [k.put(0, '1', 1), k.lost(2, '2'), l.put(4, 'x', 3)];
  t.deepEqual(words(unsure, [...first, ...then]), []);
  t.is(words(unsure, [...first, ...then, other(6, 'begin'), other(7, 'put', 'k', 2, value('2'))]).length, 1);
});

test('a watcher that requests confirmation has every write acknowledged before the request', (t) => {
  const operations = [k.put(0, '1', 1), k.remove(5, 2)];
  const first = [w(0, 'begin'), w(1, 'put', 'k', 1, value('1'))];
  t.deepEqual(words(operations, [...first, w(9, 'caughtUp'), w(9, 'caughtUp', '', 0, { isFresh: true }, 5)]), []);
  const [what] = words(operations, [...first, w(9, 'caughtUp', '', 0, { isFresh: true }, 7)]);
  t.regex(what ?? '', /still has revision 1 of k: it misses delete/);
});

test('the final copy must match the scan, and the scan must include the acknowledged writes', (t) => {
  const operations = [k.put(0, '1', 1), l.put(2, '2', 2)];
  const found = [scan(20, 'begin'), scan(21, 'put', 'k', 1, value('1')), scan(21, 'put', 'l', 2, value('2'))];
  const end = scan(21, 'caughtUp', '', 0, { isFresh: true }, 20);
  const told = [w(0, 'begin'), w(3, 'put', 'k', 1, value('1')), w(22, 'last')];
  const [what, ...others] = words(operations, [...told, ...found, end]);
  t.regex(what ?? '', /w1 holds nothing of l, a scan finds revision 2/);
  t.is(others.length, 0);
  const ofOne = [w(0, 'begin', '', 0, { prefix: 'k', isExact: true }), ...told.slice(1)];
  t.deepEqual(words(operations, [...ofOne, ...found, end]), []);
  // A write is missing from both the watcher and the scan.
  t.regex(words(operations, [...ofOne, ...found.slice(0, 2), end])[0] ?? '', /scan was told .* misses put 2/);
});

test('writes from before a watcher started do not count as lag', (t) => {
  const operations = [k.put(0, '1', 1), k.remove(5, 2), k.put(90, '2', 3)];
  const received = [w(10, 'begin'), w(12, 'caughtUp'), w(95, 'put', 'k', 3, value('2'))];
  t.deepEqual(delaysOf(operations, received), [{ fromMs: 91, toMs: 95, host: 'n1' }]);
});

test('lag runs from the acknowledgement of a write to its event, except while the watcher is disconnected', (t) => {
  const operations = [k.put(0, '1', 1), k.put(10, '2', 2), k.put(20, '3', 3), k.put(50, '4', 4), k.put(90, '5', 5)];
  const received = [
    w(0, 'begin'),
    w(5, 'put', 'k', 1, value('1')),
    w(5, 'caughtUp'),
    w(31, 'put', 'k', 3, value('3')),
    w(60, 'goOn'),
    w(62, 'put', 'k', 4, value('4')),
    w(90.5, 'put', 'k', 5, value('5')),
  ];
  const delays = delaysOf(operations, received);
  t.deepEqual(delays, [
    { fromMs: 11, toMs: 31, host: 'n1' },
    { fromMs: 21, toMs: 31, host: 'n1' },
    { fromMs: 60, toMs: 62, host: 'n1' },
  ]);
  const fault = { kind: 'kill', description: '', sides: {} };
  const byKind = delaysByKind(
    [
      { ...fault, fromMs: 25, toMs: 40 },
      { ...fault, fromMs: 61, toMs: 70 },
    ],
    delays,
  );
  t.deepEqual(byKind.kill, { median: 2, p99: 20, max: 20, count: 2 });
  const cutOff = delaysByKind([{ ...fault, sides: { n1: 'minority' }, fromMs: 25, toMs: 40 }], delays);
  t.is(cutOff.kill?.max, 0);
});

test('in a bucket with a TTL a key may disappear once it has expired, but not before', (t) => {
  const judged = (
    received: readonly ReceivedWatchEvent[],
    clockJumps = [] as readonly { fromMs: number; toMs: number }[],
  ): string =>
    checkWatches([k.put(0, '1', 1), k.put(3000, '2', 2)], received, { bucketTtlMs: 5000, clockJumps })
      .map(({ description }) => description)
      .join();
  const expires = (atMs: number) => [w(0, 'begin'), w(3001, 'put', 'k', 2, value('2')), w(atMs, 'expire', 'k', 3)];
  const misses = (atMs: number) => [w(atMs, 'begin'), w(atMs, 'caughtUp', '', 0, { isFresh: true })];
  const finds = (atMs: number) => [scan(atMs, 'begin'), scan(atMs, 'put', 'k', 2, value('2'))];
  t.is([expires(8000), misses(8000), finds(8000)].map((received) => judged(received)).join(''), '');
  t.regex(judged(expires(6000)), /no time to live had run out/);
  // A watcher that catches up receives an expired value, which is still stored, under the revision of its put.
  const catchesUp = (atMs: number) => [w(0, 'begin'), w(atMs, 'expire', 'k', 1)];
  t.notRegex(judged(catchesUp(6000)), /no time to live had run out/);
  t.regex(judged(catchesUp(2000)), /no time to live had run out/);
  t.regex(judged(misses(6000)), /has nothing there/);
  t.regex(judged(finds(9000)), /after its time to live/);
  t.is(judged(expires(6000), [{ fromMs: 4000, toMs: 5000 }]), '');
  t.regex(judged(expires(6000), [{ fromMs: 1000, toMs: 2000 }]), /no time to live had run out/);
});
