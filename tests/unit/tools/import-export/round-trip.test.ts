/** Goal: what export writes, import reads back, byte for byte; what cannot be read is named with its line. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import test from '#ava';
import { type ExportFormat, headerRowText, recordText } from '../../../../src/tools/import-export/export-text.js';
import { openRecords } from '../../../../src/tools/import-export/formats.js';
import { isBadRecord } from '../../../../src/tools/import-export/record.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';
import { fc } from '../../../support/fast-check.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-transfer-'));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));

const awkward: readonly (readonly [Buffer, Buffer])[] = [
  [Buffer.from('plain'), Buffer.from('value')],
  [Buffer.from('quote"s, and\nlines\r\n'), Buffer.from('a,"b"\n\n')],
  [Buffer.from([0, 255, 10]), Buffer.from([13, 0, 128])],
  [Buffer.from('empty'), Buffer.alloc(0)],
  [Buffer.from('=1+1'), Buffer.from(' spaces ')],
  [Buffer.from('\ufeffbom'), Buffer.from('\ufeff')],
  [Buffer.from('grün €'), Buffer.from('007')],
];

const encodings = { keyEncoding: 'utf8', valueEncoding: 'utf8' } as const;

function exported(records: readonly (readonly [Buffer, Buffer])[], format: ExportFormat): string {
  const options = { format, withRevisions: true, withSiblings: false, ...encodings };
  const lines = records.map(([key, value], at) => {
    const place = { isFirst: at === 0, total: at === records.length - 1 ? records.length : undefined };
    return recordText({ key, value, revision: at }, place, options);
  });
  return headerRowText(options) + lines.join('');
}

async function readBack(text: string, format: ExportFormat): Promise<[Buffer, Buffer][]> {
  const input = Readable.from([Buffer.from(text)]);
  const nothing = { path: undefined, encoding: undefined, redisDatabase: undefined };
  const ignored = { notify: () => {}, onHeading: () => {} };
  const { records } = await openRecords(input, { format, ...nothing, ...encodings, ...ignored, nowMs: 0 });
  const back: [Buffer, Buffer][] = [];
  for await (const group of records) {
    for (const record of group) {
      if (isBadRecord(record)) throw record.error;
      back.push([record.key, record.value]);
    }
  }
  return back;
}

for (const format of ['ndjson', 'csv', 'tsv'] as const) {
  test(`export and import of ${format} give every byte back, over files and over pipes`, async (t) => {
    const source = new FakeClient();
    for (const [key, value] of awkward) await source.put('default', key, value);
    const path = join(directory, `all.${format}`);
    const exported = await kvctl(['export', path], { client: source });
    t.is(exported.code, 0);
    t.regex(exported.err, /exported 7 keys/);
    const piped = await kvctl(['export', '--format', format], { client: source });
    t.is(piped.out.toString(), readFileSync(path, 'utf8'));

    const target = new FakeClient();
    const imported = await kvctl(['import', path, '-o', 'json'], { client: target });
    t.is(imported.code, 0, imported.err);
    t.is(JSON.parse(imported.out.toString()).imported, 7);
    for (const [key, value] of awkward) t.deepEqual(target.valueOf(key), value);

    const overPipe = new FakeClient();
    await kvctl(['import', '--format', format], {
      client: overPipe,
      input: [piped.out.subarray(0, 5), piped.out.subarray(5)],
    });
    t.deepEqual([...overPipe.entries.keys()].sort(), [...source.entries.keys()].sort());
  });

  test(`any keys and values survive ${format}`, async (t) => {
    const bytes = fc.uint8Array({ maxLength: 20 }).map((each) => Buffer.from(each));
    const text = fc.string({ maxLength: 20, unit: 'grapheme' }).map((each) => Buffer.from(each));
    const record = fc.tuple(fc.oneof(bytes, text), fc.oneof(bytes, text));
    await fc.assert(
      fc.property(fc.array(record, { minLength: 1, maxLength: 20 }), async (records) => {
        t.deepEqual(await readBack(exported(records, format), format), records);
      }),
    );
  });
}

const importText = async (text: string, format: ExportFormat) => {
  const client = new FakeClient();
  return { client, ...(await kvctl(['import', '--format', format], { client, input: [Buffer.from(text)] })) };
};

test('a mistake in NDJSON is named with its line', async (t) => {
  const good = '{"key":"a","value":"b"}\n';
  for (const [bad, message] of [
    ['{"key":', /line 3: invalid JSON/],
    ['{"value":"x"}', /line 3: the field "key" .* is missing/],
    ['{"key":"x"}', /line 3, key "x": the field "value" .* is missing/],
    ['{"key":true,"value":"x"}', /line 3: .* field key .* not true/],
    ['null', /line 3: /],
    ['[1]', /line 3: /],
    ['"text"', /line 3: /],
    ['{"keyB64":"!!","value":"x"}', /line 3: .*base64/],
    ['{"keyB64":7,"key":"x","value":"x"}', /line 3: "keyB64" must be a base64 string, not 7/],
    ['{"key":"x","value":"x","valueB64":"eQ=="}', /line 3, key "x": "value" and "valueB64" have different contents/],
    ['{"key":"x","value":{},"valueB64":"eQ=="}', /line 3, key "x": "value" and "valueB64" have different contents/],
    ['{"key":"x","value":"x","valeuB64":"eQ=="}', /line 3: .*valeuB64.* valueB64\?/],
    ['{"key":"x","Key":"x","value":"x"}', /line 3: the field key occurs twice/],
    ['{"key":"x","value":"x","ttl":"soon"}', /line 3, key "x": ttl: invalid duration: soon/],
    ['{"key":"x","value":"x","ttl":"1h","ttlMs":5}', /line 3, key "x": ttlMs and ttl cannot be combined/],
    ['{"key":"x","value":"x","expiresAtMs":"tomorrow"}', /line 3, key "x": expiresAtMs must be a whole number/],
    ['{"key":"x","value":"x","__proto__":{}}', /line 3: unknown field __proto__/],
  ] as const) {
    const { code, err } = await importText(`${good}\n${bad}\n${good}`, 'ndjson');
    t.is(code, 2, `${bad}: ${err}`);
    t.regex(err, message);
  }
});

test('NDJSON values that are not strings are kept as their JSON', async (t) => {
  const { client, code } = await importText('{"key":"a","value":{"n":1}}\r\n\r\n{"key":"b","value":5}', 'ndjson');
  t.is(code, 0);
  t.is(client.valueOf('a')?.toString(), '{"n":1}');
  t.is(client.valueOf('b')?.toString(), '5');
});

test('a line with a mistake stores nothing', async (t) => {
  for (const [text, format] of [
    ['{"key":"job","value":"one","tll":"10s"}', 'ndjson'],
    ['key,value,tll\njob,one,10s\n', 'csv'],
  ] as const) {
    const { client, code } = await importText(text, format);
    t.is(code, 2);
    t.is(client.entries.size, 0);
  }
});

test('the metadata that kvctl prints next to a value is not imported', async (t) => {
  const source = new FakeClient();
  for (const key of ['a', 'b']) await source.put('default', key, Buffer.from([0, 255]));
  const argvs = [
    ['scan', '-o', 'json'],
    ['mget', 'a', 'b', '-o', 'json'],
  ];
  for (const argv of argvs) {
    const items = JSON.parse((await kvctl(argv, { client: source })).out.toString()) as readonly object[];
    t.true(items.every((item) => 'revision' in item));
    const { client, code, err } = await importText(items.map((item) => JSON.stringify(item)).join('\n'), 'ndjson');
    t.is(code, 0, err);
    t.deepEqual(client.valueOf('b'), Buffer.from([0, 255]));
  }
});

test('null stands for an absent field, and a value given twice counts once', async (t) => {
  const lines = [
    '{"key":"a","keyB64":null,"value":null,"valueB64":"eQ=="}',
    '{"key":"b","value":"y","valueB64":"eQ=="}',
  ];
  const { client, code, err } = await importText(lines.join('\n'), 'ndjson');
  t.is(code, 0, err);
  t.deepEqual([client.valueOf('a'), client.valueOf('b')], [Buffer.from('y'), Buffer.from('y')]);
});

test('a column without a name holds the numbers of rows', async (t) => {
  const { client, code, err } = await importText(',key,value\n0,a,b\n', 'csv');
  t.is(code, 0, err);
  t.is(client.valueOf('a')?.toString(), 'b');
});

test('a mistake in CSV is named with its line', async (t) => {
  for (const [text, message] of [
    ['key,value\na,b\nc\n', /line 3/],
    ['value\na\n', /line 2: the field "key" .* is missing/],
    ['key,vaule\na,b\n', /line 2: .*vaule.* value\?/],
    ['key,value\na,b,c\n', /line 2: the row has 3 cells, but the columns are "key", "value"/],
    ['key,value,key\na,b,c\n', /line 1: two columns .* "key"/],
    ['key,value,encoding\na,b,rot13\n', /line 2, key "a": unknown encoding rot13/],
    ['key,value,encoding\na,b,utf8\n!!,b,base64\n', /line 3, key "!!": .*base64/],
    ['key,value\n"a,b\n', /line 2: invalid CSV/],
  ] as const) {
    const { code, err } = await importText(text, 'csv');
    t.is(code, 2, `${text}: ${err}`);
    t.regex(err, message);
  }
});

test('CSV with its columns elsewhere, a byte order mark and Windows lines is read', async (t) => {
  const { client, code, err } = await importText('\ufeffvalue,encoding,key\r\n007,utf8,a\r\n"b,c",utf8,"k"\r\n', 'csv');
  t.is(code, 0, err);
  t.is(client.valueOf('a')?.toString(), '007');
  t.is(client.valueOf('k')?.toString(), 'b,c');
});

test('a key that the cluster refuses is named with its line', async (t) => {
  const { code, err } = await importText(`{"key":"a","value":""}\n{"key":"${'x'.repeat(101)}","value":""}\n`, 'ndjson');
  t.is(code, 1);
  t.regex(err, /TOO_LARGE: line 2, key "x+"\.+: key too long/);
});

test('a file that cannot be read or written is a usage error', async (t) => {
  const { code, err } = await kvctl(['import', join(directory, 'none.csv')]);
  t.is(code, 2);
  t.regex(err, /cannot read/);
  const written = await kvctl(['export', join(directory, 'no', 'such', 'folder.csv')]);
  t.is(written.code, 2);
  t.regex(written.err, /cannot write/);
});

test('an empty file imports nothing', async (t) => {
  writeFileSync(join(directory, 'empty.ndjson'), '');
  t.is((await kvctl(['import', join(directory, 'empty.ndjson')])).code, 0);
});
