/** Goal: nothing is lost and nothing is changed, also where an import or export fails, is stopped, or is repeated. */
import { execFileSync } from 'node:child_process';
import { createReadStream, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { storeRecords } from '../../../../src/tools/import-export/importer.js';
import { inGroups } from '../../../../src/tools/import-export/record-groups.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-transfer-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));

const lines = (count: number, value = 'v'): string =>
  Array.from({ length: count }, (_, at) => `{"key":"k${at}","value":"${value}"}\n`).join('');

const from = async (text: string, argv: readonly string[] = [], client = new FakeClient()) => ({
  client,
  ...(await kvctl(['import', ...argv], { client, input: [Buffer.from(text)] })),
});

class FailingClient extends FakeClient {
  override async *scan() {
    yield { key: Buffer.from('a'), value: Buffer.from('1'), revision: 1 };
    throw new RingraftError('TIMEOUT', 'a page was late');
  }
}

test('an export that fails or is stopped leaves the file that was there, and nothing beside it', async (t) => {
  const place = mkdtempSync(join(directory, 'kept-'));
  const path = join(place, 'backup.ndjson');
  writeFileSync(path, 'precious\n');
  const failed = await kvctl(['export', path], { client: new FailingClient() });
  t.is(failed.code, 6);
  const full = new FakeClient();
  await full.put('default', 'a', '1');
  const stopped = await kvctl(['export', path], { client: full, signal: AbortSignal.abort() });
  t.is(stopped.code, 130);
  t.is(readFileSync(path, 'utf8'), 'precious\n');
  t.deepEqual(readdirSync(place), ['backup.ndjson']);
});

test('an export says where it begins and ends, and an import notices that the end is missing', async (t) => {
  const client = new FakeClient();
  for (const key of ['a', 'b', 'c']) await client.put('default', key, key);
  for (const format of ['ndjson', 'csv']) {
    const { out } = await kvctl(['export', '-', '--format', format], { client });
    const all = out.toString().trimEnd().split('\n');
    t.regex(all.at(-1) as string, /end 3/);
    const whole = await from(all.join('\n'));
    t.is(whole.code, 0, whole.err);
    const part = await from(all.slice(0, -1).join('\n'));
    t.is(part.code, 2);
    t.regex(part.err, /the export is truncated after 2 records/);
  }
});

test('a name with .gz is compressed, and read back', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a', '1');
  const path = join(directory, 'packed.csv.gz');
  t.is((await kvctl(['export', path], { client })).code, 0);
  t.regex(gunzipSync(readFileSync(path)).toString(), /^key,value,encoding,expiresAtMs,export\na,1,utf8,/);
  const target = new FakeClient();
  t.is((await kvctl(['import', path], { client: target })).code, 0);
  t.is(target.valueOf('a')?.toString(), '1');
});

test('TTLs round-trip in every format, and expired keys are left out', async (t) => {
  const source = new FakeClient();
  const endsAtMs = Date.now() + 3_600_000;
  for (const [key, expiresAtMs] of [
    ['session', endsAtMs],
    ['over', 1000],
  ] as const) {
    source.entries.set(key, { value: Buffer.from('token'), revision: 1, expiresAtMs });
  }
  for (const format of ['ndjson', 'csv', 'tsv']) {
    const { out } = await kvctl(['export', '--format', format], { client: source });
    const { client, err } = await from(out.toString());
    t.deepEqual([...client.entries.keys()], ['session']);
    t.true(Math.abs((client.entries.get('session')?.expiresAtMs ?? 0) - endsAtMs) < 5000);
    t.regex(err, /skipped 1 key whose TTL had expired/);
  }
});

test('TTLs are accepted as durations, as milliseconds and as a timestamp', async (t) => {
  const { client } = await from(
    `{"key":"a","value":"","ttl":"10h"}\n{"key":"b","value":"","ttlMs":36000000}\n{"key":"c","value":"","ttl":null}\n` +
      `{"key":"d","value":"","expiresAtMs":${Date.now() + 36_000_000}}\n{"key":"e","value":"","ttl":-1}`,
  );
  const left = [...client.entries].map(([key, { expiresAtMs = 0 }]) => [
    key,
    Math.round((expiresAtMs - Date.now()) / 3_600_000),
  ]);
  t.deepEqual(
    left.filter(([, rest]) => rest === 10).map(([key]) => key),
    ['a', 'b', 'd'],
  );
});

test('revisions are exported on request', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a', '1');
  t.regex((await kvctl(['export', '--revisions'], { client })).out.toString(), /"revision":1/);
  t.notRegex((await kvctl(['export'], { client })).out.toString(), /revision/);
});

test('an error says what is stored and how to resume', async (t) => {
  const { client, code, err } = await from(`${lines(1300)}nonsense\n${lines(5)}`);
  t.is(code, 2);
  t.is(client.entries.size, 1300);
  t.regex(
    err,
    /stopped: 1,300 records stored, all before line 1,301\. It is safe to import the file again, or to correct line 1301 and continue with --from-line 1301/,
  );
  const rest = await from(`${lines(1300, 'other')}{"key":"new","value":"1"}\n`, ['--from-line', '1301'], client);
  t.is(rest.code, 0);
  t.deepEqual([client.valueOf('k0')?.toString(), client.valueOf('new')?.toString()], ['v', '1']);
});

test('invalid records are put aside verbatim, with the heading, and can be read again', async (t) => {
  const path = join(directory, 'bad.csv');
  const { client, code, err } = await from(`key,value\na,1\n,2\nb,1,2\n${'x'.repeat(101)},3\nc,"3"\n`, [
    '--skip-errors',
    path,
  ]);
  t.is(code, 0, err);
  t.deepEqual([...client.entries.keys()], ['a', 'c']);
  t.is(readFileSync(path, 'utf8'), `key,value\nb,1,2\n,2\n${'x'.repeat(101)},3\n`);
  t.regex(
    err,
    /3 records rejected and written to .*\n.*line 4: the row has 3 cells.*\n.*line 3: .* empty.*\n.*line 5, key .*: key too long/,
  );
  const nowhere = await from('key,value\n,1\n', ['--skip-errors', join(directory, 'nowhere', 'bad.csv')]);
  t.is(nowhere.code, 2);
  t.regex(nowhere.err, /cannot write .*bad\.csv: ENOENT/);
});

test('the last record of a key wins, whichever batch arrives first', async (t) => {
  class Slow extends FakeClient {
    private calls_ = 0;
    override async putMany(...args: Parameters<FakeClient['putMany']>) {
      // The first batches take longest.
      const turns = 50 - 10 * this.calls_++;
      for (let turn = 0; turn < turns; turn++) await new Promise((resolve) => setImmediate(resolve));
      return super.putMany(...args);
    }
  }
  const { client } = await from(`${lines(600, 'old')}${lines(600, 'new')}${lines(600, 'last')}`, [], new Slow());
  t.deepEqual(new Set([...client.entries.values()].map(({ value }) => value.toString())), new Set(['last']));
  const kept = await from(`${lines(600, 'first')}${lines(600, 'second')}`, ['--if-absent'], new Slow());
  t.deepEqual(new Set([...kept.client.entries.values()].map(({ value }) => value.toString())), new Set(['first']));
  t.regex(kept.err, /skipped 600 keys that already existed/);
});

test('--dry-run says what would be stored, and needs no cluster', async (t) => {
  const { client, out, err, code } = await from('key;value\na;1\nb;2\n', ['--dry-run']);
  t.is(code, 0);
  t.is(out.toString(), 'a table with semicolons: 2 records, 4 B\n  "a" = "1"\n  "b" = "2"\n');
  t.is(client.entries.size, 0);
  t.deepEqual(client.calls, []);
  t.regex(err, /^warning: only the file was checked, not the bucket: there is no cluster$/m);
});

test('prefixes select keys and are prepended to them', async (t) => {
  const { client, err } = await from(lines(12), ['--prefix', 'k1', '--add-prefix', 'old/']);
  t.deepEqual([...client.entries.keys()], ['old/k1', 'old/k10', 'old/k11']);
  t.regex(err, /skipped 9 keys outside --prefix/);
});

test('an import that is stopped says how to resume', async (t) => {
  const stop = new AbortController();
  const client = new FakeClient();
  async function* records() {
    for (let line = 1; line <= 2000; line++) {
      if (line === 1500) stop.abort();
      yield { key: Buffer.from(`k${line}`), value: Buffer.from('v'), line };
    }
  }
  const done = await storeRecords(client, 'default', inGroups(records()), { timeoutMs: 1000, signal: stop.signal });
  t.is(done.failure, undefined);
  t.is(done.stored, 1024);
  t.is(done.allBefore, 1025);
});

test('an import keeps to its rate', async (t) => {
  const waits: number[] = [];
  async function* records() {
    for (let line = 1; line <= 1600; line++) yield { key: Buffer.from(`k${line}`), value: Buffer.from('v'), line };
  }
  const pause = async (ms: number): Promise<void> => void waits.push(ms);
  const done = await storeRecords(new FakeClient(), 'default', inGroups(records()), {
    timeoutMs: 1000,
    signal: new AbortController().signal,
    rateLimit: { maxRate: 1, pause },
  });
  t.is(done.stored, 1600);
  // After 512, 1024 and 1536 records, at one a second.
  t.deepEqual(
    waits.map((ms) => Math.round(ms / 512_000)),
    [1, 2, 3],
  );
});

test('an output that cannot be written is named, and stays what it is', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a', 'v'.repeat(1_000_000));
  const pipe = join(directory, 'pipe');
  execFileSync('mkfifo', [pipe]);
  const reader = createReadStream(pipe);
  reader.once('data', () => reader.destroy());
  const piped = await kvctl(['export', pipe], { client });
  t.is(piped.code, 2);
  t.regex(piped.err, /cannot write .*pipe: .*EPIPE/);
  t.true(statSync(pipe).isFIFO());
  const place = mkdtempSync(join(directory, 'place-'));
  const placed = await kvctl(['export', place], { client });
  t.is(placed.code, 2);
  t.regex(placed.err, /cannot write .*place-.*: it is a directory/);
  t.deepEqual(readdirSync(place), []);
});

const longLine = (mebibytes: number): string => `{"key":"long","value":"${'x'.repeat(mebibytes * 1024 * 1024)}"}\n`;

test('the advice at a line above the record limit works, and the error does not call that line uncertain', async (t) => {
  const path = join(directory, 'long.ndjson');
  const [first, last] = ['{"key":"a","value":"1"}\n', '{"key":"c","value":"3"}\n'];
  writeFileSync(path, first + longLine(9) + last);
  const client = new FakeClient();
  const { code, err } = await kvctl(['import', path], { client });
  t.is(code, 2);
  t.regex(err, /1 record stored, all before line 2\..*correct line 2 and continue with --from-line 2\n/);
  t.regex(err, /line 2: .* maximum.* --from-line 3 to start after this line \(the records stored so far remain\)\n$/);

  writeFileSync(path, `${first}{"key":"b","value":"2"}\n${last}`);
  const repaired = await kvctl(['import', path, '--from-line', '2'], { client });
  t.deepEqual([repaired.code, client.entries.size], [0, 3]);
});

test('--from-line skips lines above the record limit, and counts each as one row', async (t) => {
  const path = join(directory, 'skipped.ndjson');
  const text = `${longLine(17)}${longLine(8)}{"key":"c","value":"3"}\n`;
  writeFileSync(path, text);
  const client = new FakeClient();
  const { code, err } = await kvctl(['import', path, '--from-line', '3'], { client });
  t.deepEqual([code, client.entries.size, client.valueOf('c')?.toString()], [0, 1, '3']);
  t.regex(err, /read 3 rows: 1 stored, .* 2 skipped \(before --from-line\)/);
  t.regex((await from(text, ['--from-line', '2'])).err, /^nothing was stored$.*line 2: [^\n]* maximum/ms);
});

test('after a fault in the input, the advice to resume asks for the repair first', async (t) => {
  const inputs = [
    [`${lines(1)}nonsense\n`, 'line 2'],
    [`key,value\na,1\nb,${'x'.repeat(9 * 1024 * 1024)}\n`, 'line 3'],
    [`{"key":"a","value":"1","export":"begin"}\n${lines(2)}`, 'the error'],
  ] as const;
  for (const [text, what] of inputs) {
    const { err } = await from(text);
    t.regex(err, new RegExp(`correct ${what} and continue with --from-line \\d+\n.*\\(.* remain\\)\n$`));
  }
});
