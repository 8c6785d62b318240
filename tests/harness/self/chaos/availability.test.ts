/**
 * Goal: the availability metrics of a fault match the operations: shares by side, failover time, recovery time and the
 * longest gap between writes. Method: a few fixed operations, and random ones against a slow reference implementation.
 */
import test from '#ava';
import type { RecordedOperation } from '../../../../src/tools/checker/index.js';
import {
  failedOutcome,
  okOutcome,
  operationsOf,
  readOutcome,
  unknownOutcome,
} from '../../../support/chaos/chaos-operations.js';
import { fc } from '../../../support/fast-check.js';
import {
  AvailabilityTracker,
  availabilityOf,
  percentilesOf,
  type TimedFault,
  unavailabilityByKind,
  vacuousWindows,
  type WindowStatistics,
} from '../../chaos/index.js';

const shards = [1, 2];
const hosts = ['n1', 'n2'];
const probe = operationsOf('probe');

const fault = (fromMs: number, toMs: number, kind = 'partition'): TimedFault => ({
  kind,
  description: 'n1 | n2',
  sides: { n1: 'minority', n2: 'majority' },
  fromMs,
  toMs,
});
const write = (
  host: string,
  shard: number,
  startMs: number,
  endMs: number,
  outcome: RecordedOperation['outcome'] = okOutcome(),
) => ({
  ...probe.put(host, startMs, endMs, 'v', outcome),
  shard,
});
const only = (operations: readonly RecordedOperation[], ...faults: TimedFault[]): WindowStatistics => {
  const [stats] = availabilityOf(faults, operations, shards, hosts);
  if (stats === undefined) throw new Error('no window');
  return stats;
};

test('shares count the probes called and completed within the window, by kind and side', (t) => {
  const read = (host: string, startMs: number, outcome: RecordedOperation['outcome']) =>
    probe.make(host, startMs, startMs + 50, { op: 'get', level: 'lease' }, outcome);
  const { shares, okOperations } = only(
    [
      read('n1', 99, readOutcome('v')),
      read('n1', 100, failedOutcome),
      read('n1', 150, readOutcome('v')),
      read('n2', 150, readOutcome('v')),
      read('n2', 199, readOutcome('v')),
      read('n2', 200, failedOutcome),
      write('n1', 1, 120, 170, unknownOutcome),
      { ...write('n2', 1, 120, 130), workload: 'set' },
      write('n3', 1, 120, 130),
    ],
    fault(100, 200),
  );
  t.deepEqual(shares, {
    lease: { minority: { ok: 1, all: 2 }, majority: { ok: 1, all: 1 } },
    write: { minority: { ok: 0, all: 1 }, none: { ok: 1, all: 1 } },
  });
  t.is(okOperations, 5);
});

test('probes called before a fault was observed are not counted', (t) => {
  const availability = new AvailabilityTracker([1, 2], ['n1', 'n2', 'n3']);
  const window = availability.begin(fault(100, 200), 100);
  const read = (startMs: number) =>
    probe.make('n1', startMs, startMs + 10, { op: 'get', level: 'one' }, readOutcome('v'));
  availability.add(read(110));
  window.markObserved(150);
  availability.add(read(145));
  availability.add(read(150));
  window.end(200);
  t.deepEqual(availability.stats()[0]?.shares, { one: { minority: { ok: 1, all: 1 } } });
});

test('failover lasts until every shard has acknowledged a write called after the fault began', (t) => {
  const operations = [
    write('n2', 1, 90, 105),
    write('n2', 2, 101, 110),
    write('n2', 1, 102, 340),
    write('n2', 1, 300, 350),
    write('n2', 2, 300, 900),
  ];
  t.is(only(operations, fault(100, 1000)).failOverMs, 240);
  t.is(only(operations, fault(100, 340)).failOverMs, null);
  t.is(only(operations.slice(0, 2), fault(100, 1000)).failOverMs, null);
});

test('recovery lasts from the end of a fault until every shard and every host has had a write acknowledged', (t) => {
  const operations = [
    write('n2', 1, 150, 199),
    write('n2', 1, 150, 260),
    write('n2', 2, 210, 290),
    write('n1', 2, 210, 480),
    write('n2', 2, 500, 510, unknownOutcome),
  ];
  const stats = only(operations, fault(100, 200));
  t.is(stats.recoveryMs, 90);
  t.is(stats.hostsRecoveryMs, 280);
  const minorityNever = only(operations.slice(0, 3), fault(100, 200));
  t.is(minorityNever.recoveryMs, 90);
  t.is(minorityNever.hostsRecoveryMs, null);
});

test('the longest gap between writes is measured from the start of a fault to the first write after its end', (t) => {
  const operations = [
    write('n2', 1, 50, 60),
    write('n2', 2, 100, 120),
    write('n2', 1, 120, 180),
    write('n2', 2, 250, 400),
    write('n2', 1, 190, 250),
    write('n2', 1, 900, 3000),
  ];
  const stats = only(operations, fault(100, 200));
  t.is(stats.longestShardMs, 280);
  t.is(stats.longestMs, 70);
});

test('a shard that never recovers counts as unavailable until the history ends', (t) => {
  const stats = only([write('n2', 1, 110, 120), write('n2', 1, 900, 1000)], fault(100, 200));
  t.is(stats.recoveryMs, null);
  t.is(stats.longestShardMs, 900);
  t.is(unavailabilityByKind([stats]).partition?.notRecovered, 1);
});

test('a fault that never ends has no recovery time', (t) => {
  const stats = only([write('n2', 1, 110, 120), write('n2', 2, 110, 130)], fault(100, Number.POSITIVE_INFINITY));
  t.is(stats.recoveryMs, null);
  t.is(stats.failOverMs, 30);
});

test('the metrics of a fault kind are medians and worst cases over its windows', (t) => {
  const operations = [10, 20, 60].flatMap((lateMs, at) =>
    shards
      .flatMap((shard) => hosts.map((host) => write(host, shard, 1000 * at + 100, 1000 * at + 100 + lateMs)))
      .concat(shards.flatMap((shard) => hosts.map((host) => write(host, shard, 1000 * at + 200, 1000 * at + 205)))),
  );
  const faults = [0, 1, 2].map((at) => fault(1000 * at + 100, 1000 * at + 200, at === 2 ? 'kill' : 'partition'));
  const stats = unavailabilityByKind(availabilityOf(faults, operations, shards, hosts));
  t.deepEqual(Object.keys(stats), ['partition', 'kill']);
  t.deepEqual(stats.partition?.failOverMs, { median: 10, p99: 20, max: 20, count: 2 });
  t.deepEqual(stats.partition?.recoveryMs, { median: 5, p99: 5, max: 5, count: 2 });
  t.deepEqual(stats.partition?.shares.write, { minority: { ok: 4, all: 4 }, majority: { ok: 4, all: 4 } });
  t.deepEqual(stats.kill?.longestShardMs, { median: 60, p99: 60, max: 60, count: 1 });
  t.deepEqual(percentilesOf([null, null]), null);
});

test('a window with too few responses is vacuous', (t) => {
  const windows = availabilityOf([fault(100, 200), fault(300, 400, 'kill')], [write('n2', 1, 110, 120)], shards, hosts);
  const vacuous = vacuousWindows(windows, (kind) => (kind === 'kill' ? 1 : 1));
  t.deepEqual(vacuous, [{ kind: 'kill', description: 'n1 | n2', ok: 0, least: 1 }]);
});

const anyOperations = fc.array(
  fc
    .tuple(
      fc.constantFrom(...hosts),
      fc.constantFrom(...shards),
      fc.integer({ min: 0, max: 500 }),
      fc.integer({ min: 0, max: 80 }),
      fc.constantFrom<RecordedOperation['outcome']>(okOutcome(), failedOutcome, unknownOutcome),
    )
    .map(([host, shard, startMs, lasts, outcome]) => write(host, shard, startMs, startMs + lasts, outcome)),
  { maxLength: 40 },
);

/** The reference implementation, which looks at all writes at once. */
function reckoned(operations: readonly RecordedOperation[], fromMs: number, toMs: number) {
  const writes = operations.filter(({ outcome }) => outcome.kind === 'ok').sort((a, b) => a.endMs - b.endMs);
  const lastMs = Math.max(0, ...operations.map(({ endMs }) => endMs));
  const longest = (some: readonly RecordedOperation[]): number => {
    const ends = some.map(({ endMs }) => endMs).filter((endMs) => endMs >= fromMs);
    const resumed = ends.find((endMs) => endMs >= toMs);
    const marks = [fromMs, ...ends.filter((endMs) => endMs < toMs), resumed ?? Math.max(fromMs, lastMs)];
    return Math.max(...marks.slice(1).map((mark, at) => mark - (marks[at] as number)));
  };
  const ofShard = (shard: number) => writes.filter((each) => each.shard === shard);
  const firsts = shards.map((shard) => ofShard(shard).find(({ startMs }) => startMs >= fromMs)?.endMs ?? Infinity);
  const resumed = shards.map((shard) => ofShard(shard).find(({ endMs }) => endMs >= toMs)?.endMs ?? Infinity);
  return {
    failOverMs: Math.max(...firsts) < toMs ? Math.max(...firsts) - fromMs : null,
    recoveryMs: Number.isFinite(Math.max(...resumed)) ? Math.max(...resumed) - toMs : null,
    longestShardMs: Math.max(...shards.map((shard) => longest(ofShard(shard)))),
    longestMs: longest(writes),
  };
}

test('the incremental metrics equal the reference on random operations', async (t) => {
  const isSame = (operations: RecordedOperation[], fromMs: number, lasts: number) => {
    const toMs = fromMs + lasts;
    const { failOverMs, recoveryMs, longestShardMs, longestMs } = only(operations, fault(fromMs, toMs));
    t.deepEqual({ failOverMs, recoveryMs, longestShardMs, longestMs }, reckoned(operations, fromMs, toMs));
  };
  const property = fc.property(
    anyOperations,
    fc.integer({ min: 0, max: 400 }),
    fc.integer({ min: 1, max: 200 }),
    isSame,
  );
  await t.notThrowsAsync(fc.assert(property, { numRuns: 500 }));
});
