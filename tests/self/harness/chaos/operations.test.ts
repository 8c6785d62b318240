/**
 * Goal: calls with one request id merge into one write, and `Ended` finds what completed before a given time. Method:
 * fixed cases, and random ones against the definition.
 */
import test from '#ava';
import { Ended } from '../../../harness/chaos/ended.js';
import { inOrder, merged } from '../../../harness/chaos/index.js';
import { done, failed, operationsOf, refused, unknown } from '../../../support/chaos-operations.js';
import { fc } from '../../../support/fast-check.js';

const { make } = operationsOf('counter');
const attempt = (startMs: number, endMs: number, outcome: Parameters<typeof make>[4], requestId = 'r') =>
  make('a', startMs, endMs, { op: 'incr', by: 1, requestId }, outcome);

test('calls with one request id last from the first call to the first response', (t) => {
  const [one] = merged([
    attempt(0, 5, unknown),
    attempt(6, 7, done({ number: 4 })),
    attempt(8, 9, done({ number: 4 })),
  ]);
  t.deepEqual([one?.startMs, one?.endMs, one?.outcome], [0, 7, done({ number: 4 })]);
  const [decided] = merged([attempt(0, 9, done()), attempt(1, 4, refused)]);
  t.deepEqual([decided?.endMs, decided?.outcome.kind], [4, 'refused']);
});

test('without a response, merged calls are unknown if any is, and failed only if all are', (t) => {
  t.is(merged([attempt(0, 1, unknown), attempt(2, 3, failed)])[0]?.outcome.kind, 'unknown');
  t.is(merged([attempt(0, 1, failed), attempt(2, 3, unknown)])[0]?.outcome.kind, 'unknown');
  t.is(merged([attempt(0, 1, failed), attempt(2, 3, failed)])[0]?.outcome.kind, 'failed');
});

test('calls with different request ids or none stay separate, in call order', (t) => {
  const plain = make('b', 1, 2, { op: 'incr', by: 1 }, done());
  const all = [attempt(3, 4, done(), 's'), plain, attempt(0, 9, done(), 'r')];
  t.deepEqual(merged(all), inOrder(all));
});

test('the highest rank completed before a given time matches a linear search', (t) => {
  const ranked = fc
    .tuple(fc.integer({ min: 0, max: 30 }), fc.integer({ min: 0, max: 9 }))
    .map(([endMs, rank]) => ({ rank, operation: attempt(0, endMs, done()) }));
  const isGreatest = (sources: { rank: number; operation: ReturnType<typeof attempt> }[], stampMs: number) => {
    const before = sources.filter(({ operation }) => operation.endMs < stampMs);
    const greatest = before.length === 0 ? undefined : Math.max(...before.map(({ rank }) => rank));
    t.is(new Ended(sources).before(stampMs)?.rank, greatest);
  };
  t.notThrows(() => fc.assert(fc.property(fc.array(ranked), fc.integer({ min: 0, max: 31 }), isGreatest)));
});
