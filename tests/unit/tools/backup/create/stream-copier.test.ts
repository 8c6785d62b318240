/**
 * Goal: the files of a backup hold every line that the nodes sent, in whatever encoding, wherever the copy was
 * interrupted.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import test from '#ava';
import { systemClock as clock } from '../../../../../src/base/index.js';
import { leaderlessStream } from '../../../../../src/tools/backup/create/leaderless-keys.js';
import { ProgressFile } from '../../../../../src/tools/backup/create/progress-file.js';
import { StreamCopier } from '../../../../../src/tools/backup/create/stream-copier.js';
import { filePathOf } from '../../../../../src/tools/backup/manifest.js';
import { MemoryStorage } from '../../../../../src/tools/backup-targets/index.js';
import { stubClient } from '../../../../support/fakes/stubs.js';

const lineOf = (key: string) => `{"bucket":1,"key":"${key}"}\n`;

test('a resumed backup overwrites no file when an earlier file was never written', async (t) => {
  const store = new MemoryStorage(100_000);
  const put = store.put.bind(store);
  store.put = (name, bytes) => (name.includes('00001') ? Promise.reject(new Error('no room')) : put(name, bytes));
  const unfinished = await ProgressFile.begin(store, { id: 'one' } as never, { name: 'cut', takenAtMs: 0, copies: [] });
  const deps = { client: stubClient(), clock, store, signal: new AbortController().signal, onRecords() {} };
  const streams = ['a', 'b'].map((name) => ({
    name,
    read: async () => ({ lines: Buffer.from(lineOf(name)), records: 1, next: undefined }),
  }));
  await t.throwsAsync(new StreamCopier(deps, unfinished).copy('keys', streams), { message: 'no room' });
  await new StreamCopier(deps, unfinished).copy('keys', streams);
  const files = await Promise.all(unfinished.manifest.files.map(({ name }) => store.get(filePathOf('one', name))));
  t.deepEqual(files.map((bytes) => gunzipSync(bytes as Buffer).toString()).sort(), ['a', 'b'].map(lineOf));
});

test('keys of a leaderless bucket that a node sent packed are unpacked', async (t) => {
  const askForBackup = async () => ({ piece: { records: 1, isPacked: true }, lines: gzipSync(lineOf('long')) });
  const stream = leaderlessStream({ client: { admin: { askForBackup } }, clock }, ['n1'], { id: 1 } as never, () => {});
  t.is((await stream.read(undefined)).lines.toString(), lineOf('long'));
});
