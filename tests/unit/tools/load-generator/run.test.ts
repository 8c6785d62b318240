/**
 * Goal: a run has a warm-up, a measured phase and a wait for the last responses, and reports each transition. Method:
 * operations in virtual time.
 */
import test from '#ava';
import { pause, RingraftError } from '../../../../src/base/index.js';
import { LoadRun } from '../../../../src/tools/load-generator/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const closed = (concurrency: number) => ({ type: 'closed', concurrency }) as const;

test('responses in the warm-up do not count, and the start and the end are each reported once', async (t) => {
  const clock = new VirtualClock();
  const edges: [string, number][] = [];
  const run = new LoadRun({
    clock,
    intensity: closed(2),
    warmupSeconds: 1,
    seconds: 2,
    responseTimeoutMs: 5000,
    onMeasurementEdge: (edge) => edges.push([edge, clock.nowMs()]),
    runOperation: async () => {
      await pause(clock, 10);
      if (clock.nowMs() <= 500) throw new RingraftError('BUSY', 'later');
      return 100;
    },
  });
  await clock.until(run.run());
  t.deepEqual(edges, [
    ['begins', 1000],
    ['ends', 3000],
  ]);
  const { ok, errors, intervals } = run.measurements;
  t.deepEqual(errors, {});
  t.is(run.measurements.perSecond(clock.nowMs()), 100 * 200, 'each operation counts as a hundred');
  t.is(ok, 100 * 402, 'the two that were under way at the end are answered');
  t.deepEqual(
    intervals.map(({ perSecond }) => perSecond),
    [20_000, 20_000],
  );
  t.is(clock.pendingTimers, 0);
});

test('the last response may arrive before the timer that ends the measurement', async (t) => {
  const clock = new VirtualClock();
  const edges: string[] = [];
  const run = new LoadRun({
    clock,
    intensity: { type: 'open', rate: 10, maxInFlight: 10 },
    warmupSeconds: 0,
    seconds: 1,
    responseTimeoutMs: 5000,
    onMeasurementEdge: (edge) => edges.push(edge),
    runOperation: async () => 1,
  });
  const ran = run.run();
  await clock.advance(500);
  run.stop();
  await clock.until(ran);
  t.is(clock.nowMs(), 500);
  t.deepEqual(edges, ['begins', 'ends']);
  t.is(run.measurements.ok, 6);
});

test('the caller decides which errors are counted; any other ends the run', async (t) => {
  const clock = new VirtualClock();
  const runWith = (error: Error) =>
    new LoadRun({
      clock,
      intensity: closed(1),
      warmupSeconds: 0,
      seconds: 1,
      responseTimeoutMs: 100,
      classifyError: (found) => (found instanceof RangeError ? { code: 'FAR', happened: 'no' } : undefined),
      runOperation: async () => {
        throw error;
      },
    });
  const counted = runWith(new RangeError('too far'));
  await clock.until(counted.run());
  t.deepEqual(counted.measurements.errors, { FAR: counted.measurements.failed });
  t.true(counted.measurements.failed > 100);
  await t.throwsAsync(clock.until(runWith(new TypeError('a bug')).run()), { instanceOf: TypeError });
});
