/**
 * Goal: each command handles each kind of damaged, unfinished or foreign backup correctly. Method: real backups of a
 * scripted cluster.
 */
import test, { type ExecutionContext } from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import {
  findChain,
  findChainAt,
  type Manifest,
  planRestore,
  pruneBackups,
} from '../../../../src/tools/backup/index.js';
import { encodeJson, filePathOf, manifestPathOf, progressPathOf } from '../../../../src/tools/backup/manifest.js';
import type { Storage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { useSyncGzip } from '../../../support/backup/sync-gzip.js';
import { stubClient } from '../../../support/fakes/stubs.js';
import { DamagedStore, damages } from './damaged-store.js';
import { restoredFrom, ScriptedCluster, shardOf } from './scripted-cluster.js';

const keys = [...'abcdefgh'];
const dataOf = ({ id, files }: Manifest): string => filePathOf(id, files[0]?.name as string);
const statesIn = async (store: Storage) => (await listBackups(store)).map(({ problem }) => problem?.kind ?? 'ok');

/** A backup for each letter: `F` is full, and `i` incremental. */
async function backupsOf(t: ExecutionContext, kinds: string, key = 0) {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  const files = new DamagedStore();
  const store = files.withKey(key);
  const taken: Manifest[] = [];
  for (const [at, kind] of [...kinds].entries()) {
    for (const name of keys) cluster.write(name, `value ${at}`);
    taken.push(await cluster.create(store, { isFull: kind === 'F' }));
  }
  const prune = (on = store, newest = 1) =>
    pruneBackups(on, { newest, daily: 0, weekly: 0, monthly: 0 }, { shouldDelete: true, clock: cluster.clock });
  return { cluster, files, store, prune, at: (index: number) => taken.at(index) as Manifest };
}

test('any damage in any link makes the next backup a full one that names the backup', async (t) => {
  for (const [number, damage] of damages.entries()) {
    for (const link of [0, 1, 2]) {
      for (const nameOf of [dataOf, ({ id }: Manifest) => manifestPathOf(id)]) {
        const { cluster, files, store, at } = await backupsOf(t, 'Fii', (number + link) % 2);
        await files.damage(nameOf(at(link)), damage);
        const { bases, fullBecause = '' } = await cluster.create(store);
        t.true(
          bases === undefined && fullBecause.includes(at(link).id),
          `${damage} ${nameOf(at(link))}: ${fullBecause}`,
        );
      }
    }
  }
});

test('a short file is found on a server that lists no sizes', async (t) => {
  const { files, store, at } = await backupsOf(t, 'Fi');
  files.sizes = async (prefix) => new Map((await files.list(prefix)).map((name) => [name, undefined]));
  t.deepEqual(await statesIn(store), ['ok', 'ok']);
  await files.damage(dataOf(at(1)), 'shorten');
  t.deepEqual(await statesIn(store), ['ok', 'damaged']);
});

test('valid JSON that is not a complete manifest counts as damage', async (t) => {
  const { files, at } = await backupsOf(t, 'Fi');
  const wrong = [{ bases: undefined }, { files: [null] }, { bases: ['../x'] }, { takenAtMs: 'x' }, { id: at(0).id }];
  for (const text of ['null', '[]', '{}', ...wrong.map((fields) => JSON.stringify({ ...at(1), ...fields }))]) {
    await files.put(manifestPathOf(at(1).id), Buffer.from(text));
    t.deepEqual(await statesIn(files), ['ok', 'damaged']);
    await t.throwsAsync(findChainAt(files), { code: 'CORRUPT' });
  }
});

test('a backup restarts as a full one if its base loses a file meanwhile', async (t) => {
  const { cluster, files, store, at } = await backupsOf(t, 'Fi');
  cluster.onRead = () => files.delete(dataOf(at(0)));
  const { bases, fullBecause } = await cluster.create(store);
  t.deepEqual([bases, fullBecause], [undefined, `${dataOf(at(0))} is missing`]);
  t.deepEqual(await statesIn(store), ['damaged', 'damaged', 'ok']);
});

test('an interrupted backup with a damaged file is not finished with it', async (t) => {
  for (const damage of ['shorten', 'flip'] as const) {
    const { cluster, files, store } = await backupsOf(t, '');
    for (const name of keys) cluster.write(name, 'value');
    const put = files.put.bind(files);
    files.put = (name, bytes) =>
      name.endsWith('manifest.json') ? Promise.reject(new Error('killed')) : put(name, bytes);
    await t.throwsAsync(cluster.create(store), { message: 'killed' });
    files.put = put;
    await files.damage((await files.list(''))[0] as string, damage);
    await cluster.create(store);
    t.deepEqual(await restoredFrom(await findChainAt(store)), cluster.pairs);
  }
});

test('a backup restarts for a damaged replica, and for no other CORRUPT error', async (t) => {
  const { cluster, files, store } = await backupsOf(t, 'F');
  const corrupt = () => Promise.reject(new RingraftError('CORRUPT', 'bad block'));
  cluster.onRead = async () => (cluster.cutCount === 2 ? corrupt() : undefined);
  await cluster.create(store);
  t.is(cluster.cutCount, 3);
  const put = files.put.bind(files);
  files.put = (name, bytes) => (name.endsWith('manifest.json') ? corrupt() : put(name, bytes));
  await t.throwsAsync(cluster.create(store), { message: 'bad block' });
  t.is(cluster.cutCount, 4);
});

test('prune keeps the last backup that restores, with its bases, whatever is wrong with the later one', async (t) => {
  for (const [number, damage] of damages.entries()) {
    const { files, store, prune, at } = await backupsOf(t, 'FFiF', number % 2);
    await files.damage(dataOf(at(3)), damage);
    const { backups, unrestorable } = await prune();
    t.deepEqual([backups, unrestorable.map(({ id }) => id)], [[at(0).id], [at(3).id]], damage);
    t.is((await restoredFrom(await findChain(store, at(2).id))).length, keys.length);
  }
});

test('prune removes nothing where no backup restores, or one cannot be read', async (t) => {
  const { files, store, prune, at } = await backupsOf(t, 'FFF');
  const get = files.get.bind(files);
  files.get = (name) =>
    name === manifestPathOf(at(1).id) ? Promise.reject(new RingraftError('DENIED', 'no')) : get(name);
  t.deepEqual(await statesIn(store), ['ok', 'unreadable', 'ok']);
  await t.throwsAsync(prune(), { code: 'DENIED' });
  files.get = get;
  for (const index of [0, 1, 2]) await files.damage(dataOf(at(index)), 'flip');
  t.deepEqual((await prune()).backups, []);
});

test('prune removes old damage and interrupted removals, also on a full disk, and no directory of another program', async (t) => {
  const { files, store, prune, at } = await backupsOf(t, 'FFFF');
  await files.damage(manifestPathOf(at(0).id), 'shorten');
  await files.delete(manifestPathOf(at(1).id));
  await files.put(progressPathOf(at(3).id), encodeJson({}));
  await files.delete(manifestPathOf(at(3).id));
  await files.put('0-site/manifest.json', Buffer.from('{"name":"a web site"}'));
  t.deepEqual(await statesIn(store), ['damaged', 'damaged', 'no-manifest', 'ok', 'half-removed']);
  t.deepEqual((await findChainAt(store)).skippedIds, [at(3).id]);
  files.put = () => Promise.reject(new RingraftError('DISK_FULL', 'no space'));
  t.deepEqual(
    (await prune()).backups,
    [0, 1, 3].map((index) => at(index).id),
  );
  t.deepEqual(await files.list(''), ['0-site/manifest.json', ...(await files.list(at(2).id))]);
});

test('prune leaves a backup that was finished after the listing, and its base', async (t) => {
  const { files, prune, at } = await backupsOf(t, 'FiF');
  const sizes = files.sizes.bind(files);
  files.sizes = async (prefix) =>
    new Map([...(await sizes(prefix))].filter(([name]) => name !== manifestPathOf(at(1).id)));
  t.deepEqual((await prune()).backups, []);
});

test('a new key begins a new chain, and the old backups stay with their key', async (t) => {
  const { cluster, files, store: former, prune, at } = await backupsOf(t, 'Fi', 1);
  const next = files.withKey(2);
  await t.throwsAsync(prune(next), { code: 'CORRUPT', message: /another key/ });
  const first = await cluster.create(next);
  t.is(first.fullBecause, `backup ${at(1).id} is encrypted with another key`);
  t.deepEqual((await cluster.create(next)).bases, [first.id]);
  t.deepEqual((await prune(next)).backups, []);
  t.deepEqual(await statesIn(next), ['other-key', 'other-key', 'ok', 'ok']);
  t.deepEqual(await restoredFrom(await findChain(former, at(1).id)), cluster.pairs);
  await t.throwsAsync(findChainAt(former), { code: 'CORRUPT', message: /another key/ });
  await files.damage(manifestPathOf(at(1).id), 'flip');
  t.deepEqual(await statesIn(former), ['ok', 'damaged', 'other-key', 'other-key']);
});

test('plain text goes beside encrypted backups only on request', async (t) => {
  const { cluster, files, at } = await backupsOf(t, 'F', 1);
  await files.damage(manifestPathOf(at(0).id), 'remove');
  const before = await files.list('');
  const refused = { code: 'CONFIG', message: /is encrypted: give --key-file, or --plaintext/ };
  await t.throwsAsync(cluster.create(files, { isFull: true }), refused);
  await t.throwsAsync(cluster.archive(files, 1), refused);
  t.deepEqual(await files.list(''), before);
  await cluster.create(files, { allowsPlaintext: true });
  await t.throwsAsync(cluster.archive(files, 1), refused);
});

test('an encrypted backup refuses plain text however many unencrypted ones follow it', async (t) => {
  const { cluster, files } = await backupsOf(t, 'F', 1);
  for (let count = 0; count < 9; count++) await cluster.create(files, { allowsPlaintext: true });
  for (const isFull of [false, true]) await t.throwsAsync(cluster.create(files, { isFull }), { code: 'CONFIG' });
});

test('plain text does not go beside backups that cannot be read', async (t) => {
  for (const code of ['DENIED', 'UNREACHABLE'] as const) {
    const { cluster, files, at } = await backupsOf(t, 'F', 1);
    const get = files.get.bind(files);
    files.get = (name) => (name.startsWith(at(0).id) ? Promise.reject(new RingraftError(code, 'no')) : get(name));
    const before = await files.list('');
    await t.throwsAsync(cluster.create(files), { code, message: /may be encrypted: give --key-file, or --plaintext/ });
    await t.throwsAsync(cluster.create(files, { isFull: true }), { code });
    t.deepEqual(await files.list(''), before);
    const { id } = await cluster.create(files, { allowsPlaintext: true });
    t.deepEqual((await cluster.create(files)).bases, [id]);
  }
});

test('a restore refuses a name that no bucket can have before it asks the cluster', async (t) => {
  const { cluster, store, at } = await backupsOf(t, 'F');
  const deps = { client: stubClient(), clock: cluster.clock, signal: new AbortController().signal };
  const options = {
    bucket: at(0).buckets[0]?.name,
    newBucketName: 'Orders.old',
    prefix: undefined,
    shouldReplace: false,
  };
  await t.throwsAsync(planRestore(deps, await findChainAt(store), options), {
    code: 'BAD_REQUEST',
    message: /^invalid bucket name/,
  });
});

test('a running archive abandons a chain with a missing or short file, and reports why', async (t) => {
  for (const damage of ['remove', 'shorten'] as const) {
    for (const target of ['base', 'backup', 'first point', 'last point']) {
      const { cluster, files, store, at } = await backupsOf(t, 'Fi', damage === 'remove' ? 0 : 1);
      const { backups, troubles } = await cluster.archive(store, 4, async (count) => {
        cluster.write('a', `point ${count}`);
        const points = (await files.list('')).filter((name) => name.includes('/point-'));
        const names = { base: dataOf(at(0)), backup: dataOf(at(1)), 'first point': points[0], 'last point': points[1] };
        if (count === 2) await files.damage(names[target as 'base'], damage);
      });
      const what = `${damage} ${target}`;
      t.deepEqual(
        [troubles.length, backups.map(({ bases }) => bases === undefined)],
        [1, [!target.endsWith('point')]],
        what,
      );
      t.deepEqual(await restoredFrom(await findChainAt(store)), cluster.pairs, what);
    }
  }
});

test('a restarted archive does not continue from a damaged point', async (t) => {
  for (const damage of ['remove', 'shorten', 'flip'] as const) {
    const { cluster, files, store } = await backupsOf(t, 'F');
    await cluster.archive(store, 4, (count) => cluster.write('a', `point ${count}`));
    await files.damage((await files.list('')).filter((name) => name.includes('/point-'))[1] as string, damage);
    const { backups, troubles } = await cluster.archive(store, 1);
    t.deepEqual([backups.length, troubles.length], [1, 1], damage);
    t.deepEqual(await restoredFrom(await findChainAt(store)), cluster.pairs, damage);
  }
});

test('a shard that has forgotten the base is copied in full, and its lost keys do not come back', async (t) => {
  for (const isArchive of [false, true]) {
    const { cluster, store } = await backupsOf(t, 'Fi');
    const [kept, ...lost] = keys.filter((key) => shardOf(key) === 1);
    const recover = (): void => {
      cluster.recover(1, lost);
      cluster.write(kept as string, 'after the recovery');
    };
    if (!isArchive) recover();
    const { backups } = isArchive
      ? await cluster.archive(store, 3, (count) => count === 1 && recover())
      : { backups: [await cluster.create(store)] };
    t.true(lost.length > 0);
    t.deepEqual(
      backups.map(({ whole }) => whole?.arcs),
      [[[0, 2 ** 31]]],
    );
    t.deepEqual(await restoredFrom(await findChainAt(store)), cluster.pairs);
  }
});

test('no backup or point builds on one from before a forced recovery', async (t) => {
  const { cluster, store } = await backupsOf(t, 'F');
  cluster.generation = 2;
  const full = await cluster.create(store);
  t.regex(full.fullBecause ?? '', /forced recovery/);
  t.deepEqual((await cluster.create(store)).bases, [full.id]);
  const { backups } = await cluster.archive(store, 4, (count) => {
    if (count === 2) cluster.generation = 3;
  });
  t.deepEqual(
    backups.map(({ bases, generation }) => [bases, generation]),
    [[undefined, 3]],
  );
});

test('an unreadable unfinished backup does not block a new one', async (t) => {
  const { cluster, files, store, at } = await backupsOf(t, 'FF');
  await files.delete(manifestPathOf(at(1).id));
  await files.put(progressPathOf(at(1).id), encodeJson({ beat: 1 }));
  const get = files.get.bind(files);
  files.get = (name) =>
    name === progressPathOf(at(1).id) ? Promise.reject(new RingraftError('DENIED', 'no')) : get(name);
  cluster.write('a', 'later');
  await cluster.create(store);
  t.deepEqual(await restoredFrom(await findChainAt(store)), cluster.pairs);
});

test('prune frees a bucket whose quota refuses every write', async (t) => {
  for (const code of ['DENIED', 'UNREACHABLE'] as const) {
    const { files, prune, at } = await backupsOf(t, 'FF');
    files.put = () => Promise.reject(new RingraftError(code, 'QuotaExceeded'));
    t.deepEqual((await prune()).backups, [at(0).id]);
    t.deepEqual(await files.list(at(0).id), []);
  }
});

test('a chain ends after 30 increments', async (t) => {
  const { cluster, store } = await backupsOf(t, `F${'i'.repeat(30)}`, 1);
  t.is((await cluster.create(store)).fullBecause, 'the last full backup already has 30 increments');
});

test('a restore of a bucket that the backup lacks names the buckets that it has', async (t) => {
  const { cluster, store, at } = await backupsOf(t, 'F');
  const deps = { client: stubClient(), clock: cluster.clock, signal: new AbortController().signal };
  const options = { bucket: 'typo', newBucketName: undefined, prefix: undefined, shouldReplace: false };
  await t.throwsAsync(planRestore(deps, await findChainAt(store), options), {
    code: 'NOT_FOUND',
    message: `backup ${at(0).id} has no bucket typo; its buckets are: ${at(0).buckets[0]?.name}`,
  });
});
