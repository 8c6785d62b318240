/** Goal: removals are events like writes: each has a revision, and a record for watchers that catch up later. */
import test from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import { CommandKind, KeyChange } from '../../../../../src/protocol/wire/index.js';
import { listOf } from '../../../../support/list-of.js';
import { type EntrySpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const hourMs = 3_600_000;
const reclaim = (key: string, expiresAtMs: number) => ({ key, value: '', kind: CommandKind.Reclaim, expiresAtMs });

async function started(options = {}) {
  const fixture = await StoreFixture.start(options);
  const apply = (timeMs: number, commands: EntrySpec['commands'], featureLevel = newestFeatureLevel) =>
    fixture.apply({ timeMs, featureLevel, commands });
  const removals = async (after: number) =>
    (await fixture.store.removalsSince(testShard, after, 1000))?.map(
      ({ revision, kind, key }) => `${revision} ${kind === KeyChange.Expire ? 'expire' : 'del'} ${key}`,
    );
  return { fixture, apply, removals };
}

test('each delete and each expiry gets one revision and leaves a record', async (t) => {
  const { fixture, apply, removals } = await started();
  await apply(100, [
    { key: 'a', value: '1', expiresAtMs: 150 },
    { key: 'b', value: '2', expiresAtMs: 150 },
    { key: 'c', value: '3' },
  ]);
  const outcomes = await apply(200, [reclaim('a', 150), reclaim('a', 150), { key: 'b' }, { key: 'c' }, { key: 'c' }]);
  t.deepEqual(
    outcomes.map(({ revision, found }) => [revision, found]),
    [
      [4, true],
      [0, false],
      [0, false],
      [6, true],
      [0, false],
    ],
  );
  t.deepEqual(await removals(0), ['4 expire a', '5 expire b', '6 del c']);
  t.deepEqual(await removals(4), ['5 expire b', '6 del c']);
  const changes = listOf(fixture.store.changesSince(testShard, 3));
  t.deepEqual(
    changes?.map(({ kind }) => kind),
    [KeyChange.Expire, KeyChange.Expire, KeyChange.Delete],
  );
});

test('at an earlier feature level an expiry has no revision, and removals of that time are unknown', async (t) => {
  const { fixture, apply, removals } = await started();
  await apply(
    100,
    [
      { key: 'a', value: '1', expiresAtMs: 150 },
      { key: 'b', value: '2' },
    ],
    5,
  );
  await apply(200, [reclaim('a', 150), { key: 'b' }], 5);
  t.is(fixture.store.revisionOf(testShard), 3);
  t.is(await removals(3), undefined);
  await apply(200, [{ key: 'c', value: '1' }, { key: 'c' }]);
  t.is(await removals(2), undefined, 'there may have been others');
  t.deepEqual(await removals(3), ['5 del c']);
});

test('a restart and a snapshot keep the records; a snapshot resets the in-memory changes', async (t) => {
  const { fixture, apply, removals } = await started();
  await apply(100, [{ key: 'a', value: '1' }, { key: 'a' }]);
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await removals(0), ['2 del a']);
  t.is(fixture.store.changesSince(testShard, 1), undefined);
  await apply(100, [{ key: 'b', value: '1' }, { key: 'b' }]);
  const other = await started();
  await other.apply(100, [{ key: 'z', value: '1' }, { key: 'z' }, { key: 'z', value: '2' }]);
  const { path, metadata } = await fixture.stageSnapshot(other.fixture.files);
  await other.fixture.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(await other.removals(0), ['2 del a', '4 del b']);
  t.is(
    other.fixture.store.changesSince(testShard, 2),
    undefined,
    'the changes of another state are not those of this one',
  );
  t.deepEqual(listOf(other.fixture.store.changesSince(testShard, 4)), []);
});

test('records older than an hour are deleted, and the rest is not taken for complete', async (t) => {
  const { apply, removals } = await started({
    sessions: { maxSessions: 10, maxOutcomes: 10, idleMs: hourMs },
  });
  await apply(100, [{ key: 'a', value: '1' }, { key: 'a' }]);
  // Each entry advances session time by 10 s.
  for (let at = 1; at < 400; at++) await apply(100 + at * 10_000, [{ key: 'b', value: '1' }, { key: 'b' }]);
  const isTrimmed = async (): Promise<boolean> => (await removals(0)) === undefined;
  await until('the records are trimmed', isTrimmed);
  t.is(await removals(0), undefined);
  const left = await removals(700);
  t.is(left?.length, 50);
});
