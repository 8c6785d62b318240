/**
 * Goal: pruning keeps the backups that the retention rules ask for, and a half-removed backup never counts as a backup.
 */
import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { systemClock } from '../../../../src/base/index.js';
import { findChainAt, pruneBackups } from '../../../../src/tools/backup/index.js';
import { encodeJson, filePathOf, manifestPathOf, progressPathOf } from '../../../../src/tools/backup/manifest.js';
import { chooseExpired } from '../../../../src/tools/backup/prune.js';
import { openStorage, type Storage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';

const idOf = (time: string) => `${time.replaceAll(':', '-')}Z`;
const backupAt = (time: string) => {
  const id = idOf(time);
  const manifest = {
    format: 'ringraft-backup',
    version: 1,
    id,
    cluster: 'test',
    takenAtMs: Date.parse(`${time}Z`),
    buckets: [],
    files: [],
  };
  return { id, manifest: manifest as never };
};
const prune = async (files: Storage, shouldDelete: boolean) =>
  (await pruneBackups(files, { ...none, newest: 1 }, { shouldDelete, clock: systemClock })).backups;
const none = { newest: 0, daily: 0, weekly: 0, monthly: 0 };

test('the newest backups are kept, and the newest of each day, week and month', (t) => {
  const times = ['2026-10-31T09:00:00', '2026-11-30T09:00:00', '2026-12-13T23:00:00', '2026-12-14T01:00:00'];
  const late = ['2026-12-22T09:00:00', '2026-12-22T10:00:00', '2026-12-23T09:00:00'];
  const known = [...times, ...late].map(backupAt);
  const old = (keeping: Partial<typeof none>) => chooseExpired(known, { ...none, ...keeping }).old;
  const without = (...kept: string[]) => known.map(({ id }) => id).filter((id) => !kept.map(idOf).includes(id));
  t.deepEqual(old({ newest: 2 }), without('2026-12-22T10:00:00', '2026-12-23T09:00:00'));
  t.deepEqual(old({ daily: 2 }), without('2026-12-22T10:00:00', '2026-12-23T09:00:00'));
  // The 13th was a Sunday.
  t.deepEqual(old({ weekly: 3 }), without('2026-12-13T23:00:00', '2026-12-14T01:00:00', '2026-12-23T09:00:00'));
  t.deepEqual(old({ monthly: 12 }), without('2026-10-31T09:00:00', '2026-11-30T09:00:00', '2026-12-23T09:00:00'));
  t.deepEqual(old({ newest: 100 }), []);
});

test('backups of one cluster do not count for another one', (t) => {
  const known = [20, 21, 22, 23].map((day) => {
    const { id, manifest } = backupAt(`2026-12-${day}T09:00:00`);
    return { id, manifest: Object.assign(manifest, { cluster: day < 22 ? 'oslo' : 'paris' }) };
  });
  t.deepEqual(chooseExpired(known, { ...none, newest: 1 }).old, ['2026-12-20T09-00-00Z', '2026-12-22T09-00-00Z']);
});

test('unfinished backups are removed, except the last, which may be in progress', (t) => {
  const problem = { kind: 'unfinished', reason: '' } as const;
  const broken = { id: idOf('2026-12-20T09:00:00'), manifest: undefined, problem };
  const now = { id: idOf('2026-12-23T10:00:00'), manifest: undefined, problem };
  const known = [broken, backupAt('2026-12-23T09:00:00'), now];
  t.deepEqual(chooseExpired(known, { ...none, newest: 5 }).old, [broken.id]);
});

test('an interrupted removal leaves nothing that counts as a backup, and the next prune completes it', async (t) => {
  const files = openStorage(mkdtempSync(join(tmpdir(), 'ringraft-prune-')), { env: {} });
  const [old, last] = ['2026-12-22T09:00:00', '2026-12-23T09:00:00'].map(backupAt) as [
    ReturnType<typeof backupAt>,
    never,
  ];
  for (const one of [old, last as typeof old]) {
    await files.put(filePathOf(one.id, 'keys-00001.ndjson.gz'), Buffer.from('x'));
    await files.put(manifestPathOf(one.id), encodeJson(one.manifest));
  }
  let left = 2;
  const broken = {
    displayPath: files.displayPath,
    get: files.get.bind(files),
    list: files.list.bind(files),
    put: files.put.bind(files),
    sizes: files.sizes.bind(files),
    async delete(name: string) {
      if (left-- === 0) throw new Error('broken off');
      await files.delete(name);
    },
  };
  await t.throwsAsync(prune(broken, true), { message: 'broken off' });
  t.deepEqual(await files.list(old.id), [progressPathOf(old.id)]);
  t.is((await listBackups(files)).find(({ id }) => id === old.id)?.manifest, undefined);
  t.deepEqual(await prune(files, false), [old.id]);
  t.deepEqual(await prune(files, true), [old.id]);
  t.deepEqual(await files.list(old.id), []);
  t.is((await findChainAt(files)).newestLayer.manifest.id, (last as typeof old).id);
  const takenAtMs = Date.parse('2026-12-23T09:00:00Z');
  t.is((await findChainAt(files, takenAtMs)).newestLayer.manifest.id, (last as typeof old).id);
  await t.throwsAsync(findChainAt(files, takenAtMs - 1), {
    code: 'NOT_FOUND',
    message: /no backup .* before \d{4}-/,
  });
});

test('a backup in progress is kept, with its bases', async (t) => {
  const files = openStorage(mkdtempSync(join(tmpdir(), 'ringraft-prune-')), { env: {} });
  const [old, last] = ['2026-12-21T09:00:00', '2026-12-23T09:00:00'].map(backupAt) as [
    ReturnType<typeof backupAt>,
    ReturnType<typeof backupAt>,
  ];
  for (const one of [old, last]) await files.put(manifestPathOf(one.id), encodeJson(one.manifest));
  const id = idOf('2026-12-22T09:00:00');
  const state = { manifest: { id, bases: [old.id] }, cut: { copies: [] } };
  let beat = 0;
  const save = () => files.put(progressPathOf(id), encodeJson({ ...state, beat: ++beat }));
  // One write at a time, so that no heartbeat lands after the last state.
  let saved = save();
  await saved;
  const beating = setInterval(() => {
    saved = saved.then(save);
  }, 100);
  t.teardown(() => clearInterval(beating));
  t.deepEqual(await prune(files, true), []);
  clearInterval(beating);
  await saved;
  await files.put(progressPathOf(id), encodeJson(state));
  t.deepEqual(await prune(files, true), [old.id, id]);
});
