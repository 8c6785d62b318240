/** Goal: a key lives as long as its lease, identically on every replica, across restarts and snapshots. */
import test from '#ava';
import { levelFor, newestFeatureLevel, orderedPrefix } from '../../../../../src/base/index.js';
import { CommandKind, codeNumber, encodeRestoredKey, KeyChange } from '../../../../../src/protocol/wire/index.js';
import { maxAttachedKeys, maxLeases } from '../../../../../src/storage/state-machine/leases/lease-table.js';
import { listOf } from '../../../../support/list-of.js';
import { bucket, type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const [conflict, leaseOver, tooLarge] = [codeNumber('CONFLICT'), codeNumber('LEASE_OVER'), codeNumber('TOO_LARGE')];
const name = '{jobs}/w1';

const grant = (key = name, ttlMs = 5000): CommandSpec => ({
  kind: CommandKind.GrantLease,
  key,
  expiresAtMs: 1000 + ttlMs,
});
const end = (revision: number, key = name): CommandSpec => ({ kind: CommandKind.EndLease, key, revision });
const expire = (key: string, revision: number): CommandSpec => ({ kind: CommandKind.ExpireLeased, key, revision });
const put = (key: string, revision: number, value = 'x'): CommandSpec => ({ key, value, lease: [name, revision] });

/** A cache that holds the whole entry, which would otherwise be moved from segment to segment until it is written. */
const largeCache = { cacheBytes: 64_000_000 };

async function started(options = {}, featureLevel = newestFeatureLevel) {
  const fixture = await StoreFixture.start(options);
  const apply = async (...commands: readonly CommandSpec[]) => {
    const outcomes = await fixture.apply({ timeMs: 1000, featureLevel, commands });
    return outcomes.map(({ code, revision, found }) => [code, revision, found]);
  };
  const leases = (of = fixture) =>
    [...of.store.leasesOf(testShard)].map(({ name: called, revision, ttlMs, isEnded, keys }) => [
      `${called} ${revision} ${ttlMs}${isEnded ? ' over' : ''}`,
      ...[...keys].map(({ key, revision: by }) => `${key} ${by}`),
    ]);
  return { fixture, apply, leases };
}

test('the keys of a lease are deleted when it ends, as events with revisions', async (t) => {
  const { fixture, apply, leases } = await started();
  t.deepEqual(await apply(grant(), put('{jobs}/a', 1), put('{jobs}/b', 0), { key: '{jobs}/c', value: 'stays' }), [
    [0, 1, true],
    [0, 2, true],
    [0, 3, true],
    [0, 4, true],
  ]);
  t.deepEqual(leases(), [[`${name} 1 5000`, '{jobs}/a 2', '{jobs}/b 3']]);
  t.deepEqual(await apply(expire('{jobs}/a', 2)), [[0, 0, false]], 'the lease is not over');
  t.deepEqual(await apply(end(1), expire('{jobs}/a', 2)), [
    [0, 1, true],
    [0, 5, true],
  ]);
  t.deepEqual(leases(), [[`${name} 1 5000 over`, '{jobs}/b 3']]);
  t.deepEqual(await apply(expire('{jobs}/b', 3)), [[0, 6, true]]);
  t.deepEqual(leases(), []);
  t.is(await fixture.readText('{jobs}/a'), undefined);
  t.is(await fixture.readText('{jobs}/b'), undefined);
  t.is(await fixture.readText('{jobs}/c'), 'stays');
  const changes = listOf(fixture.store.changesSince(testShard, 4, bucket));
  t.deepEqual(
    changes?.map(({ kind, key }) => [kind, key.toString()]),
    [
      [KeyChange.Expire, '{jobs}/a'],
      [KeyChange.Expire, '{jobs}/b'],
    ],
  );
});

test('no key attaches to an ended lease, or to a later one of the same name', async (t) => {
  const { apply, leases } = await started();
  await apply(grant(), put('{jobs}/a', 1), end(1));
  t.deepEqual(await apply(put('{jobs}/b', 1), put('{jobs}/b', 0)), [
    [leaseOver, 0, false],
    [leaseOver, 0, false],
  ]);
  t.deepEqual(await apply(grant(), grant(), put('{jobs}/b', 1), put('{jobs}/b', 3)), [
    [0, 3, true],
    [conflict, 3, true],
    [leaseOver, 0, false],
    [0, 4, true],
  ]);
  t.deepEqual(await apply(end(1)), [[0, 0, false]], 'a late end of the first is nothing to the second');
  t.is(leases().length, 2);
});

test('below the level that keeps lifetimes, any other write detaches a key from its lease', async (t) => {
  const { fixture, apply, leases } = await started({}, levelFor('keptLifetimes') - 1);
  await apply(
    grant(),
    put('{jobs}/put', 1),
    put('{jobs}/touch', 1),
    put('{jobs}/number', 1, '1'),
    put('{jobs}/del', 1),
  );
  await apply(
    { key: '{jobs}/put', value: 'new' },
    { key: '{jobs}/touch', kind: CommandKind.Touch },
    { key: '{jobs}/number', kind: CommandKind.Increment, value: '1' },
    { key: '{jobs}/del' },
  );
  t.deepEqual(leases(), [[`${name} 1 5000`]]);
  await apply(put('{jobs}/again', 1), put('{jobs}/again', 1));
  t.deepEqual(leases(), [[`${name} 1 5000`, '{jobs}/again 11']]);
  t.deepEqual(await apply(end(1), expire('{jobs}/again', 10), expire('{jobs}/put', 2)), [
    [0, 1, true],
    [0, 0, false],
    [0, 0, false],
  ]);
  t.is(await fixture.readText('{jobs}/put'), 'new');
  t.is(await fixture.readText('{jobs}/number'), '2');
});

test('a touch and an increment keep a key with its lease, also once that has ended', async (t) => {
  const { fixture, apply, leases } = await started();
  const increment = { key: '{jobs}/a', kind: CommandKind.Increment, value: '1' };
  await apply(grant(), put('{jobs}/a', 1, '1'), put('{jobs}/b', 1));
  await apply({ key: '{jobs}/a', kind: CommandKind.Touch }, { key: '{jobs}/b', value: 'new' }, end(1), increment);
  t.deepEqual(leases(), [[`${name} 1 5000 over`, '{jobs}/a 6']]);
  await apply(expire('{jobs}/a', 4), expire('{jobs}/b', 3));
  t.deepEqual(
    [await fixture.readText('{jobs}/a'), await fixture.readText('{jobs}/b'), leases()],
    [undefined, 'new', []],
  );
});

test('a leased key keeps its versions if the bucket keeps versions', async (t) => {
  const { fixture, apply, leases } = await started();
  await apply(
    grant(),
    { ...put('{jobs}/a', 1, 'one'), maxVersions: 3 },
    { ...put('{jobs}/a', 1, 'two'), maxVersions: 3 },
  );
  t.deepEqual(await apply(end(1), { ...expire('{jobs}/a', 3), maxVersions: 3 }), [
    [0, 1, true],
    [0, 4, true],
  ]);
  t.deepEqual(leases(), []);
  t.is(await fixture.readText('{jobs}/a'), undefined);
});

test('leases survive a restart and a snapshot', async (t) => {
  const { fixture, apply, leases } = await started();
  await apply(grant(), put('{jobs}/a', 1), put('{jobs}/b', 1), grant('{jobs}/w2'), grant('{jobs}/w3'));
  await apply({ key: '{jobs}/b', value: 'free' }, end(4, '{jobs}/w2'), end(1));
  const expected = [[`${name} 1 5000 over`, '{jobs}/a 2'], ['{jobs}/w3 5 5000']];
  t.deepEqual(leases(), expected);
  await fixture.sync();
  const target = await StoreFixture.start();
  const { path, metadata } = await fixture.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(leases(target), expected);
  t.deepEqual(target.dump(), fixture.dump());
  await fixture.restart();
  t.deepEqual(leases(), expected);
  t.deepEqual(await apply(expire('{jobs}/a', 2), grant()), [
    [0, 7, true],
    [0, 8, true],
  ]);
});

test('the leases of a removed bucket are removed with it', async (t) => {
  const { fixture, apply, leases } = await started();
  await apply(grant(), put('{jobs}/a', 1), { ...grant(), bucketId: 2 });
  await apply({ drop: true, key: '' });
  t.deepEqual(leases(), [[`${name} 3 5000`]]);
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(leases(), [[`${name} 3 5000`]]);
});

test('a shard has a limit of leases', async (t) => {
  const { apply } = await started(largeCache);
  await apply(...Array.from({ length: maxLeases }, (_, at) => grant(`{jobs}/${at}`)));
  t.deepEqual(await apply(grant()), [[tooLarge, 0, false]]);
  await apply(end(1, '{jobs}/0'));
  t.is((await apply(grant()))[0]?.[0], 0);
});

test('a shard has a limit of leased keys', async (t) => {
  const { apply } = await started(largeCache);
  await apply(grant(), ...Array.from({ length: maxAttachedKeys }, (_, at) => put(`{jobs}/${at}`, 1)));
  t.deepEqual(await apply(put('{jobs}/more', 1)), [[tooLarge, 0, false]]);
  await apply({ key: '{jobs}/0', value: 'not leased' });
  t.is((await apply(put('{jobs}/more', 1)))[0]?.[0], 0);
});

test('a leased key that is restored twice into an ordered bucket is attached once', async (t) => {
  const { apply, leases } = await started();
  const prefix = orderedPrefix(1).toString('latin1');
  const [leaseName, key] = [`${prefix}w1`, `${prefix}a`];
  const versions = [{ revision: 5, writtenAtMs: 1000, kind: KeyChange.Put, value: Buffer.from('x') }];
  const value = encodeRestoredKey({ versions, expiresAtMs: 0 }).toString('latin1');
  const restore: CommandSpec = { kind: CommandKind.Restore, key, value, lease: [leaseName, 0] };
  const [, ...restored] = await apply(grant(leaseName), restore, restore);
  t.deepEqual(restored, [
    [0, 5, true],
    [0, 5, true],
  ]);
  await apply(end(1, leaseName), expire(key, 5));
  t.deepEqual(leases(), []);
});
