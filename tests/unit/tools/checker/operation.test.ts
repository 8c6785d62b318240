/**
 * Goal: calls with one request id merge into one write, and `CompletedMaximum` finds what completed before a given time. Method:
 * fixed cases, and random ones against the definition.
 */
import test from '#ava';
import { CompletedMaximum, inCallOrder, mergeRetries } from '../../../../src/tools/checker/index.js';
import {
  failedOutcome,
  okOutcome,
  operationsOf,
  refusedOutcome,
  unknownOutcome,
} from '../../../support/chaos/chaos-operations.js';
import { fc } from '../../../support/fast-check.js';

const { make } = operationsOf('counter');
const attempt = (startMs: number, endMs: number, outcome: Parameters<typeof make>[4], requestId = 'r') =>
  make('a', startMs, endMs, { op: 'incr', by: 1, requestId }, outcome);

test('calls with one request id last from the first call to the first response', (t) => {
  const [one] = mergeRetries([
    attempt(0, 5, unknownOutcome),
    attempt(6, 7, okOutcome({ number: 4 })),
    attempt(8, 9, okOutcome({ number: 4 })),
  ]);
  t.deepEqual([one?.startMs, one?.endMs, one?.outcome], [0, 7, okOutcome({ number: 4 })]);
  const [decided] = mergeRetries([attempt(0, 9, okOutcome()), attempt(1, 4, refusedOutcome)]);
  t.deepEqual([decided?.endMs, decided?.outcome.kind], [4, 'refused']);
});

test('without a response, merged calls are unknown if any is, and failed only if all are', (t) => {
  t.is(mergeRetries([attempt(0, 1, unknownOutcome), attempt(2, 3, failedOutcome)])[0]?.outcome.kind, 'unknown');
  t.is(mergeRetries([attempt(0, 1, failedOutcome), attempt(2, 3, unknownOutcome)])[0]?.outcome.kind, 'unknown');
  t.is(mergeRetries([attempt(0, 1, failedOutcome), attempt(2, 3, failedOutcome)])[0]?.outcome.kind, 'failed');
});

test('calls with different request ids or none stay separate, in call order', (t) => {
  const plain = make('b', 1, 2, { op: 'incr', by: 1 }, okOutcome());
  const all = [attempt(3, 4, okOutcome(), 's'), plain, attempt(0, 9, okOutcome(), 'r')];
  t.deepEqual(mergeRetries(all), inCallOrder(all));
});

test('the highest rank completed before a given time matches a linear search', async (t) => {
  const ranked = fc
    .tuple(fc.integer({ min: 0, max: 30 }), fc.integer({ min: 0, max: 9 }))
    .map(([endMs, rank]) => ({ rank, operation: attempt(0, endMs, okOutcome()) }));
  const isGreatest = (sources: { rank: number; operation: ReturnType<typeof attempt> }[], stampMs: number) => {
    const before = sources.filter(({ operation }) => operation.endMs < stampMs);
    const greatest = before.length === 0 ? undefined : Math.max(...before.map(({ rank }) => rank));
    t.is(new CompletedMaximum(sources).maxBefore(stampMs)?.rank, greatest);
  };
  await t.notThrowsAsync(fc.assert(fc.property(fc.array(ranked), fc.integer({ min: 0, max: 31 }), isGreatest)));
});
