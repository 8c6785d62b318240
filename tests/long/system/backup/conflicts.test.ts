/**
 * Goal: backups and restores lose and mix no data when they are interrupted, or run concurrently with writes or each
 * other.
 * Method: a real cluster. A restore is paused after its first keys, and a backup is aborted after its first file.
 */
import { join } from 'node:path';
import t from '#tap';
import { systemClock, systemRandom } from '../../../../src/base/index.js';
import {
  type BackupProgress,
  createBackup,
  findChainAt,
  keyCountOf,
  openChain,
  restoreBackup,
  verifyLayer,
} from '../../../../src/tools/backup/index.js';
import { openStorage, type Storage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { readyCluster } from '../../../support/cluster.js';

const cluster = await readyCluster(t, { shards: 5 });
const directory = join(cluster.directory, 'backups');
const writer = await cluster.client();
await writer.putMany(
  'default',
  Array.from({ length: 3000 }, (_, at): [string, string] => [`key-${at}`, `v${at}`]),
);
await cluster.output('bucket', 'create', 'carts', '--mode', 'leaderless');
await writer.put('carts', 'cart', 'apples');
await cluster.output('backup', 'create', directory);

const exported = (bucket: string): Promise<string> => cluster.output('export', '-b', bucket, '--revisions');

/** Restores `default` under that name, and runs `meanwhile` once the first keys are restored. */
async function restoreAround(newBucketName: string, shouldReplace: boolean, meanwhile: () => Promise<unknown>) {
  const client = await cluster.client();
  const restoreMany = client.restoreMany.bind(client);
  let between: Promise<unknown> | undefined;
  client.restoreMany = async (...asked) => {
    await between;
    const outcomes = await restoreMany(...asked);
    if (asked[1].some(({ versions }) => versions.length > 0)) between ??= meanwhile();
    await between;
    return outcomes;
  };
  const deps = { client, clock: systemClock, random: systemRandom, signal: new AbortController().signal, onFile() {} };
  const chain = await findChainAt(openStorage(directory, { env: {} }));
  return restoreBackup(deps, chain, { bucket: 'default', newBucketName, prefix: undefined, shouldReplace });
}

t.test('what is written during a restore is not replaced unless the operator asked for it', async (t) => {
  await cluster.output('bucket', 'create', 'in-use');
  const write = () => cluster.output('put', '-b', 'in-use', 'order', 'paid');
  await t.rejects(restoreAround('in-use', false, write), { code: 'CONFLICT' });
  t.equal((await cluster.kvctl(['get', '-b', 'in-use', 'order'])).stdout.toString(), 'paid');
  t.notMatch(await cluster.output('bucket', 'ls'), 'restoring');
});

t.test('of two restores of a bucket the later one is complete, and the earlier one changes nothing', async (t) => {
  let later: Promise<unknown> | undefined;
  const untilLaterBegan = () =>
    new Promise<void>((began) => {
      later = restoreAround('later', false, () => {
        began();
        return earlier.catch(() => {});
      });
    });
  const earlier: Promise<unknown> = restoreAround('in-use', true, untilLaterBegan);
  await t.rejects(earlier, { code: 'CONFLICT', message: /another restore/ });
  t.same(await later, [{ bucket: 'later', keys: 3000 }]);
  t.equal(await exported('later'), await exported('default'));
  t.equal(await cluster.output('get', '-b', 'in-use', 'order'), 'paid');
  await cluster.output('bucket', 'rm', 'later', '--yes');
});

t.test('an interrupted backup is resumed, and does not count as a backup until then', async (t) => {
  const client = await cluster.client();
  const files = new Map<string, Buffer>();
  const storage: Storage = {
    displayPath: 'memory',
    put: async (name, bytes) => void files.set(name, bytes),
    get: async (name) => files.get(name),
    list: async (prefix) => [...files.keys()].filter((name) => name.startsWith(prefix)).sort(),
    sizes: async () => new Map([...files].map(([name, bytes]) => [name, bytes.length])),
    delete: async (name) => void files.delete(name),
  };
  const take = (ending: AbortController, onProgress: (progress: BackupProgress) => void) =>
    createBackup({
      client,
      cluster: 'test',
      clock: systemClock,
      random: systemRandom,
      store: storage,
      signal: ending.signal,
      onProgress,
    });
  const broken = new AbortController();
  await t.rejects(
    take(broken, () => broken.abort()),
    { code: 'CLOSED' },
  );
  const [unfinished] = await listBackups(storage);
  t.match(unfinished, { manifest: undefined });
  let isGoneOnWith = false;
  const manifest = await take(new AbortController(), (progress) => {
    isGoneOnWith = progress.isResumed;
  });
  t.ok(isGoneOnWith);
  t.equal(manifest.id, unfinished?.id);
  t.same(await verifyLayer((await openChain(storage, manifest)).newestLayer), []);
  t.equal(
    keyCountOf(manifest),
    JSON.parse(await cluster.output('backup', 'create', directory, '--full', '-o', 'json')).records,
  );
});

t.test('two backups at once do not mix', async (t) => {
  const before = (await cluster.kvctl(['backup', 'ls', directory])).stdout.toString().split('\n').length;
  const both = await Promise.all([0, 1].map(() => cluster.kvctl(['backup', 'create', directory, '--full'])));
  for (const { code, stderr } of both) if (code !== 0) t.match(stderr, /BUSY/);
  const whole = both.filter(({ code }) => code === 0).length;
  t.ok(whole >= 1);
  const after = (await cluster.kvctl(['backup', 'ls', directory])).stdout.toString();
  t.equal(after.split('\n').length, before + whole);
  t.notMatch(after, 'not finished');
  t.match(await cluster.output('backup', 'verify', directory), /all as/);
});
