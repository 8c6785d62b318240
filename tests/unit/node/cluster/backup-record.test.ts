/**
 * Goal: the cluster knows its last good backup, and reporting one never harms a backup.
 * Method: the record runs over a fake system shard, and the reporter over a fake manager.
 */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { BackupRecord } from '../../../../src/node/cluster/backup-record.js';
import { mapOfRecords } from '../../../../src/node/cluster/map/map-records.js';
import type { ManagerRequest, MapBucket } from '../../../../src/protocol/wire/index.js';
import { BackupReporter } from '../../../../src/router/admin-tasks/backup-reporter.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { stubClient } from '../../../support/fakes/stubs.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, FakeSystem, fakeHost, n1, n2, n3 } from './fake-system.js';

const backup = { kind: 'backup', location: '/backups/', ageMs: 1000 } as const;

const recordOver = (system: FakeSystem, clock: VirtualClock): BackupRecord =>
  new BackupRecord({ clock, logger: silentLogger, host: fakeHost(aMap(1, [n1, n2, n3]), system).host });

test('another node, or the same one after a restart, reads the record from its replica', async (t) => {
  const [system, clock] = [new FakeSystem(), new VirtualClock()];
  await clock.advance(100_000);
  const follower = recordOver(system, clock);
  t.deepEqual(follower.status, {});
  await follower.refresh();
  t.deepEqual(follower.status, { lastBackup: null });
  await recordOver(system, clock).record(backup, 1);
  const takenAtMs = clock.wallMs() - 1000;
  await clock.advance(500);
  await follower.refresh();
  t.deepEqual(follower.status, { lastBackup: { ...backup, takenAtMs, ageMs: 1500 } });
  t.is(mapOfRecords(system.records), undefined, 'it is no part of the map');
});

test('an older backup does not replace the record, unless the record is from the future', async (t) => {
  const [system, clock] = [new FakeSystem(), new VirtualClock()];
  await clock.advance(100_000);
  const record = recordOver(system, clock);
  await Promise.all([record.record(backup, 1), record.record({ ...backup, location: 'slow', ageMs: 9000 }, 1)]);
  t.is(record.status.lastBackup?.location, '/backups/');
  system.records.set('backup', JSON.stringify({ ...backup, takenAtMs: clock.wallMs() + 86_400_000 }));
  await record.record({ ...backup, location: 'now' }, 1);
  t.is(record.status.lastBackup?.location, 'now');
});

test('nothing is written by a former manager', async (t) => {
  const [system, clock] = [new FakeSystem(), new VirtualClock()];
  await t.throwsAsync(recordOver(system, clock).record(backup, 2), { code: 'NOT_LEADER' });
  t.deepEqual(system.writes, []);
});

function reporting(buckets: readonly Partial<MapBucket>[] = []) {
  const clock = new VirtualClock();
  const seen = { requests: [] as ManagerRequest[], failures: [] as string[], error: undefined as Error | undefined };
  const client = stubClient({
    map: async () => ({ map: aClusterMap([], [], { buckets: buckets.map(aBucket) }), leaders: [] }),
    admin: {
      async manage(request) {
        if (seen.error !== undefined) throw seen.error;
        seen.requests.push(request);
        return { done: true, epoch: 1 };
      },
    },
  });
  const reporter = new BackupReporter({
    client,
    clock,
    location: 'there',
    onFailure: (why) => void seen.failures.push(why),
  });
  const archive = async (points: number): Promise<void> => {
    for (let at = 0; at < points; at++) {
      reporter.onRestorePoint(clock.wallMs());
      await clock.advance(1000);
    }
  };
  return { clock, seen, reporter, archive };
}

const reportOf = (kind: string, ageMs: number) => ({ op: 'recordBackup', kind, location: 'there', ageMs });

test('an archive reports a point every 5 seconds, and its last one when it ends', async (t) => {
  const { seen, reporter, archive } = reporting();
  await archive(8);
  await reporter.finish();
  t.deepEqual<unknown, unknown>(seen.requests, [
    reportOf('archive', 0),
    reportOf('archive', 0),
    reportOf('archive', 1000),
  ]);
});

test('with a leaderless bucket only the backups of an archive count', async (t) => {
  const { clock, seen, reporter, archive } = reporting([{ merging: {} as never, isRemoved: false }]);
  reporter.onBackup(clock.wallMs() - 70);
  await archive(12);
  await reporter.finish();
  t.deepEqual<unknown, unknown>(seen.requests, [reportOf('backup', 70)]);
});

test('a failed report is logged once and resent', async (t) => {
  const { clock, seen, reporter, archive } = reporting([{ merging: {} as never, isRemoved: false }]);
  seen.error = new RingraftError('NO_LEADER', 'no manager');
  reporter.onBackup(clock.wallMs());
  await archive(10);
  seen.error = undefined;
  await archive(1);
  t.deepEqual<unknown, unknown>([seen.failures, seen.requests], [['no manager'], [reportOf('backup', 10_000)]]);
});
