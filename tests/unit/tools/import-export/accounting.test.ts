/** Goal: every row of a file has one outcome that the summary names, and skipped rows can be repaired and imported. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import test from '#ava';
import { nodeId, RingraftError } from '../../../../src/base/index.js';
import type { PutResult, Settled } from '../../../../src/protocol/calls/index.js';
import { DistinctKeyCounter, RowLedger } from '../../../../src/tools/import-export/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';
import { runImport } from '../../../support/fakes/fake-import.js';
import { fc } from '../../../support/fast-check.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-accounting-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));

const aside = join(directory, 'aside');
const skipping = ['--skip-errors', aside];
const asideText = (): string => readFileSync(aside, 'utf8');

test('the summary counts each outcome, for keys that repeat within a batch and across batches', async (t) => {
  const rows = Array.from({ length: 3000 }, (_, at) => `k${at % 1000},${at},`);
  const others = ['k1,again,', 'k1,last,', ',keyless,', ',keyless,', 'k2,1,2,3', 'kept,old,1', 'other,1,'];
  const text = `key,value,expiresAtMs\n${[...rows, ...others].join('\n')}\n`;
  const args = ['--prefix', 'k', '--add-prefix', 'p/', '--from-line', '4', ...skipping];
  const { code, err, summary, stored } = await runImport(text, args);
  t.is(code, 8, err);
  const leftOut = { 'before --from-line': 2, 'outside --prefix': 1 };
  const counts = { read: 3007, stored: 1000, replaced: 2000, putAside: 3, expired: 1, leftOut };
  t.like(summary, { ...counts, imported: 1000 });
  t.is(Object.keys(stored).length, 1000);
  t.is(stored['p/k1'], 'last');
  t.regex(
    err,
    /^read 3,007 rows: 1,000 stored, 2,000 replaced by a later row, 3 rejected, 1 expired, 2 skipped \(bef/m,
  );
  t.like((await runImport(text, [...args, '--dry-run'])).summary, counts);
  const kept = await runImport(text, [...args, '--if-absent']);
  t.like(kept.summary, { ...counts, replaced: 0, present: 2000 });
});

const etcdWith = (pair: string, count = 2): string =>
  `{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"MQ=="},${pair}],"count":${count}}`;

test('an import and its dry run exit as partial if, and only if, something of the source is lost', async (t) => {
  const distantRepeat = Array.from({ length: 5000 }, (_, at) => `k${at % 4999},${at}\n`).join('');
  const leased = etcdWith('{"key":"Yg==","value":"Mg==","lease":7}');
  for (const [text, args, code] of [
    ['id,n\na,1\na,2\n', ['--key', 'id'], 8],
    ['id,n\na,1\na,2\n', ['--key', 'id', '--if-absent'], 8],
    [`key,value\n${distantRepeat}`, [], 8],
    [`key,value\n${distantRepeat}`, ['--if-absent'], 8],
    ['{"key":"a","value":1}\n{"key":"a","value":2}\n', [], 8],
    ['{"a":1,"a":2}', [], 8],
    ['key,value\na,1\nb\na,2\n', skipping, 8],
    [leased, [], 8],
    [etcdWith('{"key":"Yg==","value":"Mg=="}', 3), [], 8],
    ['[{"key":"a","flags":7,"value":"MQ=="}]', [], 8],
    [leased, ['--prefix', 'a'], 0],
    ['key,value\na,1\nb,1\nb,2\n', ['--prefix', 'a'], 0],
    ['key,value\na,1\nb\n', skipping, 0],
    ['key,value\nold,1\nnew,2\n', ['--if-absent'], 0],
    ['key,value,expiresAtMs\na,1,1\n', [], 0],
  ] as const) {
    for (const mode of [[], ['--dry-run']]) {
      const client = new FakeClient();
      await client.put('default', 'old', '0');
      const ran = await runImport(text, [...args, ...mode], { client });
      t.deepEqual([ran.code, /^the import .* partial: /m.test(ran.err)], [code, code === 8], ran.err);
    }
  }
});

test('the error of a record names its key, in every format', async (t) => {
  const long = 'k'.repeat(101);
  for (const [text, args, said] of [
    [`{"a":1,"${long}":2}`, '', /line 1, key "k{100}"\.\.\.: key too long/],
    ['{"a":1,"b":tru}', '', /line 1, key "b": invalid JSON/],
    ['[{"key":"a","value":1},{"key":"b","value":1,"ttl":"soon"}]', '', /line 1, key "b": ttl: /],
    ['id,n\nb,x\n', '--key id --types n:number', /line 2, key "b": "x" in column "n" is not a number/],
    ['{"r":{"b":{"m":1}}}', '--rows r --value n', /line 1, key "b": unknown column n/],
    [etcdWith('{"key":"Yg==","value":"?"}'), '', /line 1, key "b": the value is not valid base64/],
  ] as const)
    t.regex((await runImport(text, args.split(' ').filter(Boolean))).err, said);
});

test('the error of an import says `happened: no` only if no key was stored', async (t) => {
  const outcome = async (text: string, args: readonly string[] = [], client = new FakeClient()) => {
    const { code, err } = await kvctl(['import', '-o', 'json', ...args], { client, input: [Buffer.from(text)] });
    return [code, /"happened": "(\w+)"/.exec(err)?.[1], err.includes('nothing was stored')];
  };
  t.deepEqual(await outcome('key,value\nwrong\na,1\n'), [2, 'no', true]);
  t.deepEqual(await outcome('key,value\na,1\nwrong\n', ['--dry-run']), [2, 'no', true]);
  t.deepEqual(await outcome('key,value\na,1\nwrong\n'), [2, 'unknown', false]);
  const unwritable = ['--skip-errors', join(directory, 'missing', 'aside')];
  const client = new FakeClient();
  const [, happened] = await outcome('key,value\na,1\nwrong\n', unwritable, client);
  t.is(happened, client.entries.size > 0 ? 'unknown' : 'no');
  client.failure = new RingraftError('TIMEOUT', 'no response', { happened: 'unknown' });
  t.deepEqual(await outcome('key,value\na,1\n', [], client), [6, 'unknown', false]);
});

test('a pipe that is given by its name has no percentage', async (t) => {
  const path = join(directory, 'pipe');
  execFileSync('mkfifo', [path]);
  const [{ err, stored }] = await Promise.all([runImport('', [path]), writeFile(path, 'key,value\na,1\n')]);
  rmSync(path);
  t.deepEqual(stored, { a: '1' });
  t.notRegex(err, /%/);
});

test('a row without a key stops the import, also with an added prefix and in a dry run', async (t) => {
  for (const args of [['--add-prefix', 'p/'], ['--dry-run']]) {
    for (const text of ['key,value\n,1\na,2\n', '\n{"key":"","value":1}', '{\n"":1}']) {
      const { code, err, stored } = await runImport(text, args);
      t.is(code, 2);
      t.regex(err, /line 2: the key is empty/);
      t.deepEqual(stored, {});
    }
  }
});

test('a row that is refused replaces no other row of its key', async (t) => {
  class Picky extends FakeClient {
    override async putMany(...[bucket, pairs, options]: Parameters<FakeClient['putMany']>) {
      const keyOf = (key: (typeof pairs)[number][0], value: unknown) =>
        String(value) === 'huge' ? 'x'.repeat(101) : key;
      return super.putMany(
        bucket,
        pairs.map(([key, value]) => [keyOf(key, value), value] as const),
        options,
      );
    }
  }
  const text = 'key,value\na,huge\na,1\na,2\na,huge\n';
  const last = await runImport(text, skipping, { client: new Picky() });
  t.deepEqual(last.stored, { a: '2' });
  t.like(last.summary, { read: 4, stored: 1, replaced: 2, putAside: 1 });
  const first = await runImport(text, [...skipping, '--if-absent'], { client: new Picky() });
  t.deepEqual(first.stored, { a: '1' });
  t.like(first.summary, { read: 4, stored: 1, present: 2, putAside: 1 });
});

test('a row that violates a unique index is put aside', async (t) => {
  class Unique extends FakeClient {
    override async putMany(...args: Parameters<FakeClient['putMany']>) {
      const stored = this.entries.size === 0 ? await super.putMany(args[0], args[1].slice(0, 1), args[2]) : [];
      const refused = { ok: false, error: new RingraftError('NOT_UNIQUE', 'another key has the same value') } as const;
      return args[1].map((_, at) => stored[at] ?? refused);
    }
  }
  const { summary } = await runImport('key,value\na,1\nb,1\n', skipping, { client: new Unique() });
  t.like(summary, { read: 2, stored: 1, putAside: 1 });
  t.is(asideText(), 'key,value\nb,1\n');
});

test('an import that stops says what is unfinished, and never resumes after an unfinished line', async (t) => {
  const { err } = await runImport('\n[{"key":"a","value":1},{"key":"b"},{"key":"c","value":1}]');
  t.regex(err, /read 3 rows: 1 stored, 0 replaced .*, 0 rejected, 2 not confirmed/);
  t.regex(err, /continue with --from-line 2\n/);
});

test('a lost row fails the accounting check', (t) => {
  const account = new RowLedger();
  account.recordRead(2);
  const outcomes = { stored: 1, replaced: 0, putAside: 0, present: 0, expired: 0 };
  t.throws(() => account.balance(outcomes, true), { message: /2 rows were read/ });
});

test('a misquoted row is put aside whole, takes no other row with it, and leaves no part of itself as a row', async (t) => {
  for (const row of [
    'x,"27" wide" and more',
    'x,"never closed',
    '"x"y,"closed"',
    'x,"one\ntwo, three\nsaid "four" loudly"',
    'x,"one\r\ntwo",three',
  ]) {
    const { err, stored, summary } = await runImport(`key,value\na,1\n${row}\nb,"2"\nc,3\n`, skipping);
    t.deepEqual(stored, { a: '1', b: '2', c: '3' }, err);
    t.like(summary, { read: 4, putAside: 1 });
    t.is(asideText(), `key,value\n${row}\n`);
  }
});

test('wrong rows of several kinds in a row are put aside one by one', async (t) => {
  const wrong = ['w,"open', 'x,1,2', 'y,"open', 'z,"open', 'short'];
  const { stored, summary } = await runImport(`key,value\n${wrong.join('\na,1\n')}\nb,"2\n2"\n`, skipping);
  t.deepEqual(stored, { a: '1', b: '2\n2' });
  t.like(summary, { read: 10, replaced: 3, putAside: 5 });
  t.is(asideText(), `key,value\n${wrong.join('\n')}\n`);
});

test('whatever a table holds, each of its lines is stored or put aside', async (t) => {
  const tail = fc.string({ unit: fc.constantFrom('v', '"', ',', ' '), maxLength: 5 });
  const check = async (tails: readonly string[]): Promise<void> => {
    const lines = tails.map((text, at) => `<${at}>,${text}`);
    const { code, err, stored } = await runImport(`key,value\n${lines.join('\n')}`, skipping);
    t.is(code, 0, err);
    const putAside = asideText().split('\n');
    const all = JSON.stringify(stored);
    for (const [at, line] of lines.entries()) t.not(putAside.includes(line), all.includes(`<${at}>`), line);
  };
  await fc.assert(fc.property(fc.array(tail, { maxLength: 6 }), check), { numRuns: 40 });
});

test('the file of rows put aside is imported with the same options once it is repaired', async (t) => {
  const files: readonly (readonly [text: string | Buffer, args: string, wrong: string, right: string])[] = [
    ['sep=:\nA title\nkey:value\nb:2\n:é\n', '', '\n:', '\na:'],
    ['b;2\n;é\n', '--no-header', ';', 'a;'],
    [Buffer.from('key,value\nb,2\n,é\n', 'latin1'), '--encoding latin1', '\n,', '\na,'],
    ['{"b":{"n":2},"a":{"m":"é"}}', '--value n', '"m"', '"n"'],
    ['{"b":2,"":"é"}', '--format json', '""', '"a"'],
    ['[{"id":"b","n":2},{"id":null,\n"n":"é"}]', '--format json --key id --value n', 'null', '"a"'],
    ['{"x":{"y":[{"key":"b","value":2},{"key":"","value":"é"}]}}', '--rows x.y', '""', '"a"'],
    ['{"x":{"y":{"b":2,"":"é"}}}', '--rows x.y', '""', '"a"'],
    ['{"x":{"b":{"n":2},"a":{"m":"é"}}}', '--rows x --value n', '"m"', '"n"'],
    ['[{"key":"b","flags":0,"value":"Mg=="},{"key":"","flags":0,"value":"w6k="}]', '', '""', '"a"'],
    ['{"header":{"revision":1},"kvs":[{"key":"Yg==","value":"Mg=="},{"key":"","value":"w6k="}]}', '', '""', '"YQ=="'],
    ['{"key":"","value":"é","export":"begin"}\n{"key":"b","value":"2","export":"end 2"}\n', '', '""', '"a"'],
  ];
  for (const [text, words, wrong, right] of files) {
    const args = words.split(' ').filter((word) => word !== '');
    const client = new FakeClient();
    t.like((await runImport(text, [...args, ...skipping], { client })).summary, { read: 2, stored: 1, putAside: 1 });
    const again = await runImport(asideText().replace(wrong, right), args, { client });
    t.is(again.code, 0, again.err);
    t.deepEqual(again.stored, { a: 'é', b: '2' });
  }
});

test('rows can be put aside into the file that is being imported', async (t) => {
  const place = mkdtempSync(join(directory, 'same-'));
  const path = join(place, 'bad.csv');
  const rows = Array.from({ length: 3000 }, (_, at) => `k${at},${'v'.repeat(100)}\n`);
  writeFileSync(path, `key,value\n${rows.join('')},1\n`);
  t.like((await runImport('', [path, '--skip-errors', path])).summary, { stored: 3000, putAside: 1 });
  t.is(readFileSync(path, 'utf8'), 'key,value\n,1\n');
  t.deepEqual(readdirSync(place), ['bad.csv', 'bad.csv.~1~']);
  t.is(readFileSync(`${path}.~1~`, 'utf8'), `key,value\n${rows.join('')},1\n`);
  const repeated = 'key,value\na,1\na,2\n,3\n';
  writeFileSync(path, repeated);
  t.is((await runImport('', [path, '--skip-errors', path])).code, 8);
  t.is(readFileSync(path, 'utf8'), repeated, 'a partial import does not replace its input');
});

test('the file of --skip-errors holds the wrong rows of the last run, and nothing that it held before is lost', async (t) => {
  const place = mkdtempSync(join(directory, 'earlier-'));
  const path = join(place, 'jan.csv');
  const [data, wrong] = ['key,value\njan,1\n', 'key,value\n,2\n'];
  const contents = () => readdirSync(place).map((name) => readFileSync(join(place, name), 'utf8'));
  const run = (text: string, ...args: string[]) => runImport(text, ['--skip-errors', path, ...args]);
  writeFileSync(path, data);
  t.regex((await run('')).err, /jan\.csv was not changed \(--skip-errors names the output file/);
  t.is((await run(wrong, '--max-rate', 'fast')).code, 2);
  t.is((await run('', path, '--dry-run')).code, 0);
  t.deepEqual(contents(), [data]);
  t.regex((await run(wrong, '--dry-run')).err, /the previous content of .*jan\.csv was moved to .*jan\.csv\.~1~/);
  t.is((await run(wrong)).code, 0);
  t.deepEqual(contents(), [wrong, data]);
  t.is((await run('key,value\nfeb,2\n')).code, 0);
  t.deepEqual(contents(), ['', data, wrong]);
});

test('the two lists of an import cannot share a file', async (t) => {
  const path = join(directory, 'shared');
  t.regex((await runImport('', ['--skip-errors', path, '--redis-left-out', path])).err, /cannot use the same file/);
  t.false(existsSync(path));
});

test('an import that the cluster stops names the first refused line, and says that later rows are stored', async (t) => {
  const rows = ['a', 'b', 'x'.repeat(101), 'c', 'y'.repeat(101)].map((key) => `${key},1\n`);
  const { err, stored } = await runImport(`key,value\n${rows.join('')}`);
  t.deepEqual(Object.keys(stored), ['a', 'b', 'c']);
  t.regex(err, /3 records stored\. Every record before line 4 is done, and some later ones are stored too/);
  t.regex(err, /continue with --from-line 4\n.*line 4, key "x+"\.+: key too long/);
});

test('of rows that share a unique value the first is stored, whichever write would arrive first', async (t) => {
  class LastFirst extends FakeClient {
    override async putMany(...[bucket, pairs]: Parameters<FakeClient['putMany']>) {
      const outcomes: Settled<PutResult>[] = [];
      for (const [key, value] of pairs.toReversed()) {
        await setImmediate();
        const isTaken = [...this.entries.values()].some((entry) => entry.value.toString() === String(value));
        const error = new RingraftError('NOT_UNIQUE', 'another key has the same mail');
        outcomes.unshift(isTaken ? { ok: false, error } : { ok: true, result: await this.put(bucket, key, value) });
      }
      return outcomes;
    }
  }
  const client = new LastFirst();
  const buckets = [aBucket({ indexes: [{ name: 'mail', on: '$.mail', id: 1, unique: 'kept' }] })];
  client.clusterMap = { map: aClusterMap([nodeId('n1')], [], { buckets }), leaders: [] };
  const mails = ['a', 'b', 'a', 'b', 'c', 'c'];
  const text = mails.map((mail, at) => JSON.stringify({ key: `y${at}`, value: { mail } })).join('\n');
  const { stored, summary } = await runImport(text, skipping, { client });
  t.deepEqual(Object.keys(stored).sort(), ['y0', 'y1', 'y4']);
  t.like(summary, { stored: 3, putAside: 3 });
});

test('a wrong column or a page of HTML is not put aside row by row', async (t) => {
  t.is((await runImport('id,name\n1,a\n', ['--key', 'isbn', ...skipping])).code, 2);
  const { code, err, stored } = await runImport('key,value\na,1\n<html>\n<p>Sorry, no</p>\n', skipping);
  t.is(code, 2);
  t.regex(err, /line 3: .*HTML/);
  t.deepEqual(stored, { a: '1' });
});

test('an export that was cut off is noticed although a whole one stands beside it', async (t) => {
  const [first, last] = ['{"key":"a","value":1,"export":"begin"}\n', '{"key":"b","value":1,"export":"end 2"}\n'];
  const both = await runImport(first + last + first + last);
  t.is(both.code, 8);
  t.notRegex(both.err, /the export wrote/);
  for (const text of [first + last + first, first + first + last])
    t.regex((await runImport(text)).err, /export is truncated/);
});

test('different keys are counted exactly when only a few of them fit in memory', async (t) => {
  const place = mkdtempSync(join(directory, 'hashes-'));
  const check = async (numbers: readonly number[]): Promise<void> => {
    const keys = await DistinctKeyCounter.create(32, place);
    for (const number of numbers) keys.add(Buffer.from(String(number)));
    t.deepEqual(readdirSync(place), []);
    t.is(keys.count(), new Set(numbers).size);
    t.is(keys.failure, undefined);
    keys.close();
  };
  await fc.assert(fc.property(fc.array(fc.nat(300), { maxLength: 600, size: 'max' }), check), { numRuns: 30 });
});

test('without a temporary directory the count of keys goes on, and says that it may be too high', async (t) => {
  const keys = await DistinctKeyCounter.create(2, join(directory, 'nowhere'));
  for (const key of 'aabca') keys.add(Buffer.from(key));
  t.is(keys.count(), 4);
  t.regex(keys.failure ?? '', /ENOENT/);
});

test('counting a few keys takes little memory', async (t) => {
  const bytesBefore = process.memoryUsage().arrayBuffers;
  const counters = await Promise.all(Array.from({ length: 100 }, () => DistinctKeyCounter.create()));
  for (const counter of counters) counter.add(Buffer.from('key'));
  const bytesPerCounter = (process.memoryUsage().arrayBuffers - bytesBefore) / counters.length;
  t.true(bytesPerCounter < 1024 * 1024, `${bytesPerCounter} bytes`);
  t.true(counters.every((counter) => counter.count() === 1));
});

test('no key is lost while the memory for hashes grows to its maximum', async (t) => {
  for (const maxHashes of [3000, 20_000]) {
    const counter = await DistinctKeyCounter.create(maxHashes, directory);
    for (let at = 0; at < 10_000; at++) counter.add(Buffer.from(`k${at % 7000}`));
    t.is(counter.count(), 7000);
    counter.close();
  }
});
