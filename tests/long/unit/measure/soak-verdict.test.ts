/** Goal: a soak passes only if it has shown that the cluster stays level. Method: written-out series of 90 minutes. */
import test from '#ava';
import type { SpeedMode } from '../../../harness/chaos/limits.js';
import { formatVerdict } from '../../../harness/measure/soak/report.js';
import type { ProcessSample, SoakRecord, SoakSample } from '../../../harness/measure/soak/samples.js';
import { judge, mebibyte } from '../../../harness/measure/soak/verdict.js';

const names = ['n1', 'n2', 'n3', 'client', 'archiver'];

/** Memory and sessions grow for an hour. Memory and disk also rise and fall with the engine's flushes. */
function levelSample(minute: number): SoakSample {
  const [grown, unflushed] = [Math.min(minute, 60), 3 * (minute % 5)];
  const figures = {
    pid: 1,
    residentBytes: (140 + grown + unflushed) * mebibyte,
    heapBytes: (20 + grown / 6 + unflushed) * mebibyte,
    diskBytes: (30 + grown + unflushed) * mebibyte,
    openFiles: 34 + (minute % 3),
    ledShards: minute % 3 === 0 ? 0 : 1,
  };
  return {
    type: 'sample',
    minute,
    processes: Object.fromEntries(names.map((name) => [name, figures])),
    sessions: { count: 50 * grown, expired: minute > 60 ? 50 : 0 },
    p99Ms: minute % 7 === 0 ? 900 : 20,
    progress: { writes: 100, expiries: 5 },
    outcomes: { outsideFaults: { ok: 100 }, duringFaults: { 'writes: TIMEOUT': 50 } },
  };
}

type Change = (sample: SoakSample) => Partial<SoakSample>;

function run(change: Change = () => ({}), minutes = 90): readonly SoakRecord[] {
  const records = Array.from({ length: minutes }, (_, index): SoakRecord[] => {
    const sample = levelSample(index + 1);
    const round = { type: 'round', minute: sample.minute, fault: 'kill', checkedOperations: 1000 } as const;
    return [{ ...sample, ...change(sample) }, ...(sample.minute % 3 === 0 ? [round] : [])];
  });
  return [...records.flat(), { type: 'end', minute: minutes }];
}

const changing =
  (name: string, field: keyof ProcessSample, next: (value: number, minute: number) => number): Change =>
  ({ processes, minute }) => {
    const figures = processes[name] as ProcessSample;
    return { processes: { ...processes, [name]: { ...figures, [field]: next(figures[field] ?? 0, minute) } } };
  };

const leaking = (name: string, field: keyof ProcessSample, perMinute: number): Change =>
  changing(name, field, (value, minute) => value + perMinute * minute);

const codesOf = (records: readonly SoakRecord[], speed: SpeedMode = 'enforce'): readonly string[] =>
  judge(records, speed).failures.map(({ code }) => code);

test('growth during the first hour, flushes and single slow minutes pass', (t) => {
  const { failures, windows } = judge(run(), 'enforce');
  t.deepEqual(failures, []);
  t.deepEqual(windows, [
    { fromMinute: 61, toMinute: 75.5 },
    { fromMinute: 75.5, toMinute: 90 },
  ]);
});

test('each kind of leak fails the run, and only its own figure exceeds the limit', (t) => {
  const leaks: Record<string, Change> = {
    'n1 resident memory': leaking('n1', 'residentBytes', 1.5 * mebibyte),
    'archiver resident memory': leaking('archiver', 'residentBytes', 1.5 * mebibyte),
    'n2 heap': leaking('n2', 'heapBytes', 0.3 * mebibyte),
    'client heap': leaking('client', 'heapBytes', 0.3 * mebibyte),
    'n3 disk': leaking('n3', 'diskBytes', 3 * mebibyte),
    'n1 open files': leaking('n1', 'openFiles', 1 / 3),
    sessions: ({ minute }) => ({ sessions: { count: 50 * minute, expired: 1 } }),
    p99: ({ minute }) => ({ p99Ms: minute > 75 ? 40 : 20 }),
  };
  for (const [name, leak] of Object.entries(leaks)) {
    const exceeded = judge(run(leak), 'enforce').comparisons.filter(({ late, limit }) => late > limit);
    t.deepEqual([codesOf(run(leak)), exceeded.map((comparison) => comparison.name)], [['GROWS'], [name]]);
  }
});

test('with --speed report a rising p99 is only reported, but a leak still fails', (t) => {
  const { failures, missedTargets } = judge(
    run(({ minute }) => ({ p99Ms: minute > 75 ? 40 : 20 })),
    'report',
  );
  t.deepEqual([failures.length, missedTargets.length], [0, 1]);
  t.deepEqual(codesOf(run(leaking('n1', 'openFiles', 1)), 'report'), ['GROWS']);
});

test('a run that proves nothing fails', (t) => {
  t.deepEqual(codesOf(run(undefined, 30)), ['TOO_SHORT']);
  t.deepEqual(codesOf(run(undefined, 80)), ['TOO_SHORT']);
  t.deepEqual(codesOf(run(() => ({ sessions: { count: 3000, expired: 0 } }))), ['NO_EXPIRY']);
  t.deepEqual(codesOf(run(changing('n1', 'pid', (_, minute) => (minute > 70 ? 2 : 1)))), ['RESTARTED']);
  t.deepEqual(codesOf(run(changing('n2', 'ledShards', (led, minute) => (minute > 75 ? 0 : led)))), ['IDLE']);
  t.deepEqual(codesOf(run(({ minute }) => (minute > 78 ? { progress: { writes: 100, expiries: 0 } } : {}))), ['IDLE']);
  t.deepEqual(codesOf(run(({ minute }) => (minute > 78 ? { p99Ms: null } : {}))), ['UNMEASURED']);
  t.deepEqual(codesOf(run().filter(({ type, minute }) => type !== 'round' || minute < 75)), ['IDLE']);
  t.deepEqual(codesOf(run().slice(0, -1)), ['UNFINISHED']);
});

test('a problem fails a run that is level', (t) => {
  t.deepEqual(codesOf([{ type: 'problem', minute: 3, text: 'a stale read' }, ...run()]), ['PROBLEM']);
});

test('a run fails if more than 1 % of the calls outside of faults fail', (t) => {
  const failing = (ok: number) =>
    run(() => ({ outcomes: { outsideFaults: { ok, 'reads: BUSY': 1, 'writes: TIMEOUT': 1 }, duringFaults: {} } }));
  t.deepEqual(codesOf(failing(198)), []);
  t.deepEqual(codesOf(failing(197)), ['FAILED_CALLS']);
  t.deepEqual(codesOf(failing(197), 'report'), ['FAILED_CALLS']);
});

test('samples without outcomes are judged, and the verdict says what it could not check', (t) => {
  const records = run().map((record) => JSON.parse(JSON.stringify({ ...record, outcomes: undefined })));
  const verdict = judge(records, 'enforce');
  t.deepEqual([verdict.failures, verdict.unchecked.length, judge(run(), 'enforce').unchecked], [[], 1, []]);
  t.regex(formatVerdict(records, verdict), /^UNCHECKED .*failed calls.*large writes/m);
  t.notRegex(formatVerdict(records, verdict), /^Calls/m);
});
