/**
 * Goal: the file names of a point-in-time archive determine the last point before a given time, the gaps, and what can
 * be pruned.
 */
import test from '#ava';
import { systemClock } from '../../../../../src/base/index.js';
import { copyPointsToBackup } from '../../../../../src/tools/backup/archive/move-points.js';
import { encodePoint, pointFileName } from '../../../../../src/tools/backup/archive/restore-points.js';
import { findChainAt, gapsIn, pointsIn, pruneBackups } from '../../../../../src/tools/backup/index.js';
import { encodeJson, filePathOf, type Manifest, manifestPathOf } from '../../../../../src/tools/backup/manifest.js';
import { MemoryStorage } from '../../../../../src/tools/backup-targets/index.js';

const secondMs = 1000;
const startMs = Date.parse('2026-12-18T10:00:00.400Z');
const none = { newest: 0, daily: 0, weekly: 0, monthly: 0 };

const manifestAt = (id: string, takenAtMs: number, bases?: readonly string[]): Manifest => ({
  format: 'ringraft-backup',
  version: 1,
  id,
  cluster: 'test',
  takenAtMs,
  shards: 1,
  revision: 1,
  buckets: [],
  files: [],
  ...(bases === undefined ? {} : { bases }),
});

const idAt = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 19).replaceAll(':', '-')}Z`;

/** Maps the time of each backup, in seconds, to the offsets of its points, in seconds. */
async function archiveOf(backups: Readonly<Record<number, readonly number[]>>) {
  const store = new MemoryStorage(1_000_000);
  const bases: string[] = [];
  for (const [second, points] of Object.entries(backups)) {
    let afterMs = startMs + Number(second) * secondMs;
    const backup = idAt(afterMs);
    const built = bases.length === 0 ? undefined : [...bases];
    await store.put(manifestPathOf(backup), encodeJson(manifestAt(backup, afterMs, built)));
    bases.unshift(backup);
    for (const point of points) {
      const takenAtMs = startMs + point * secondMs;
      const bytes = await encodePoint(store, manifestAt(`point ${point}`, takenAtMs, ['before']));
      await store.put(pointFileName({ backup, takenAtMs, afterMs }), bytes);
      afterMs = takenAtMs;
    }
  }
  const at = async (second: number): Promise<string> => {
    const { newestLayer, length } = await findChainAt(store, startMs + second * secondMs);
    return `${(newestLayer.manifest.takenAtMs - startMs) / secondMs} of ${length}`;
  };
  return { store, at };
}

test('the last point before a time is found, with everything that it builds on', async (t) => {
  const { store, at } = await archiveOf({ 0: [10, 20, 30], 40: [50, 60], 100: [] });
  await t.throwsAsync(at(-1), { code: 'NOT_FOUND', message: /no backup found at or before 2026-/ });
  t.is(await at(0), '0 of 1');
  t.is(await at(9.9), '0 of 1');
  t.is(await at(10), '10 of 2');
  t.is(await at(39), '30 of 4');
  t.is(await at(39.9), '30 of 4', 'a backup of the same second was taken later');
  t.is(await at(40), '40 of 2');
  t.is(await at(70), '60 of 4');
  t.is(await at(1000), '100 of 3');
  const [first] = pointsIn(await store.list(''));
  await store.delete(first?.name as string);
  await t.throwsAsync(at(30), {
    code: 'CORRUPT',
    message: /builds on restore point 2026-12-18T10:00:10.400Z, which is missing/,
  });
});

test('of two backups of the same second the later one is found', async (t) => {
  const store = new MemoryStorage(100_000);
  for (const id of ['2026-12-18T10-00-00Z', '2026-12-18T10-00-00Z-2']) {
    await store.put(manifestPathOf(id), encodeJson(manifestAt(id, startMs)));
  }
  t.is((await findChainAt(store)).newestLayer.manifest.id, '2026-12-18T10-00-00Z-2');
});

test('a gap between points is reported, but the intervals between periodic backups are not', async (t) => {
  const { store } = await archiveOf({ 0: [10, 20, 80, 90], 100: [110], 200: [], 900: [] });
  const gaps = gapsIn(await store.list(''));
  const seconds = gaps.map(({ fromMs, toMs }) => [fromMs, toMs].map((atMs) => Math.round((atMs - startMs) / secondMs)));
  t.deepEqual(seconds, [
    [20, 80],
    [110, 200],
  ]);
  t.deepEqual(gapsIn(await (await archiveOf({ 0: [], 900: [] })).store.list('')), []);
});

test('points are pruned with the backups that no retention rule keeps, except those of the last hour', async (t) => {
  const hour = 3600;
  const archive = { 0: [10], [2 * hour]: [2 * hour + 10], [4 * hour]: [4 * hour + 10] };
  const left = async (hours: number, pointRetentionMs?: number) => {
    const { store } = await archiveOf(archive);
    const clock = { ...systemClock, wallMs: () => startMs + hours * hour * secondMs };
    const { backups, points } = await pruneBackups(
      store,
      { ...none, newest: 1 },
      { shouldDelete: true, clock, pointRetentionMs },
    );
    t.deepEqual(backups, [], 'all build on each other');
    const seconds = pointsIn(await store.list('')).map(({ takenAtMs }) => (takenAtMs - startMs) / secondMs);
    t.is(seconds.length + points, 3);
    return seconds;
  };
  t.deepEqual(await left(4), [4 * hour + 10]);
  t.deepEqual(await left(2.5), [2 * hour + 10, 4 * hour + 10], 'an archive may stand on it');
  t.deepEqual(await left(4, 3 * hour * secondMs), [2 * hour + 10, 4 * hour + 10]);
  t.deepEqual(await left(100, hour * secondMs), []);
});

test('points taken during a backup are rebased on it, except those before its cut', async (t) => {
  const { store, at } = await archiveOf({ 0: [10, 20, 30, 40], 15: [] });
  const copiesAt = (index: number) =>
    [1, 2].map((shardId) => ({
      shardId: shardId as never,
      term: 1,
      index: index + shardId,
      revision: 1,
      timeMs: 1,
      nodeId: 'n',
      arc: [0, 2 ** 32] as const,
    }));
  const taken = pointsIn(await store.list('')).map(({ name, takenAtMs }, number) => ({
    name,
    manifest: manifestAt(name, takenAtMs),
    copies: copiesAt(number * 10),
  }));
  const backup = manifestAt(idAt(startMs + 15 * secondMs), startMs + 15 * secondMs);
  const cut = { name: 'cut', takenAtMs: backup.takenAtMs, copies: copiesAt(5) };
  t.is((await copyPointsToBackup(store, backup, cut, taken))?.takenAtMs, startMs + 40 * secondMs);
  const on = pointsIn(await store.list(`${backup.id}/`));
  t.deepEqual(
    on.map(({ afterMs, takenAtMs }) => [afterMs, takenAtMs].map((atMs) => (atMs - startMs) / secondMs)),
    [
      [15, 20],
      [20, 30],
      [30, 40],
    ],
  );
  t.is(await copyPointsToBackup(store, backup, { ...cut, copies: copiesAt(100) }, taken), undefined);
  const recovered = copiesAt(5).map((copy) => ({ ...copy, term: 1000 }));
  t.is(
    await copyPointsToBackup(store, backup, { ...cut, copies: recovered }, taken),
    undefined,
    'a shorter log in a later term',
  );
  for (const { name } of taken) await store.delete(name);
  t.is(await at(40), '40 of 5');
});

test('a point embeds its files', async (t) => {
  const memory = new MemoryStorage(1000);
  const files = [
    { name: 'a', holds: 'keys' as const, records: 1, bytes: 3, sha256: '', buckets: [1] },
    { name: 'b', holds: 'gone' as const, records: 1, bytes: 2, sha256: '', buckets: [1] },
  ];
  await memory.put(filePathOf('x', 'a'), Buffer.from('one'));
  await memory.put(filePathOf('x', 'b'), Buffer.from('22'));
  const { store } = await archiveOf({ 0: [] });
  const about = { backup: idAt(startMs), takenAtMs: startMs + 1, afterMs: startMs };
  await store.put(pointFileName(about), await encodePoint(memory, { ...manifestAt('x', startMs + 1), files }));
  const { newestLayer } = await findChainAt(store);
  t.deepEqual([await newestLayer.read('a'), await newestLayer.read('b')].map(String), ['one', '22']);
  await t.throwsAsync(memory.put('c', Buffer.alloc(1000)), { code: 'TOO_LARGE' });
});
