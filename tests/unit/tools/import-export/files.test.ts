/** Goal: a real-world file gives the records that its author intended, or a message that names what is wrong. */
import { gzipSync } from 'node:zlib';
import test from '#ava';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';

type File = { readonly bytes: Buffer | string; readonly args?: readonly string[] };

async function imported({ bytes, args = [] }: File) {
  const client = new FakeClient();
  const input = Buffer.from(bytes as string);
  // Two bytes at a time find every place where a character or a line end may be cut in half.
  const chunks =
    input.length > 300 ? [input] : Array.from({ length: input.length }, (_, at) => input.subarray(at, at + 1));
  const ran = await kvctl(['import', ...args], { client, input: chunks });
  const entries = [...client.entries].map(([key, { value }]) => [
    Buffer.from(key, 'latin1').toString(),
    value.toString(),
  ]);
  return { ...ran, stored: Object.fromEntries(entries) as Record<string, string> };
}

const utf16 = (text: string, isBigEndian = false): Buffer => {
  const bytes = Buffer.from(text, 'utf16le');
  return isBigEndian ? bytes.swap16() : bytes;
};

const rows = { a: '1', b: 'zwei' };

const spellings: Readonly<Record<string, File>> = {
  'a heading with LF above rows with CRLF': { bytes: 'key,value\na,1\r\nb,zwei\r\n' },
  'rows with LF below a heading with CRLF': { bytes: 'key,value\r\na,1\nb,zwei\n' },
  'the line ends of old Macs': { bytes: 'key,value\ra,1\rb,zwei' },
  'NDJSON with every kind of line end': { bytes: '{"key":"a","value":"1"}\r{"key":"b","value":"zwei"}\r\n\n' },
  'NDJSON with a byte-order mark': { bytes: '\ufeff{"key":"a","value":"1"}\n{"key":"b","value":"zwei"}' },
  'UTF-16 with a byte-order mark': { bytes: utf16('\ufeffkey,value\r\na,1\r\nb,zwei\r\n') },
  'UTF-16, the greater byte first': { bytes: utf16('\ufeffkey,value\r\na,1\r\nb,zwei\r\n', true) },
  'UTF-16 without a mark': { bytes: utf16('key\tvalue\r\na\t1\r\nb\tzwei\r\n') },
  'UTF-16 without a mark, the greater byte first': { bytes: utf16('key,value\r\na,1\r\nb,zwei\r\n', true) },
  'semicolons, blanks and capitals in the heading, blank rows': { bytes: 'Key; Value\n\na;1\n;\nb;zwei\n\n' },
  'a line that tells the separator': { bytes: 'sep=|\r\nkey|value\r\na|1\r\nb|zwei\r\n' },
  'rows filled up with empty cells': { bytes: 'key,value\na,1,,\nb,zwei,\n' },
  'a table without quotes about its tabs': { bytes: 'key\tvalue\na\t1\nb\tzwei\n' },
  gzip: { bytes: gzipSync('{"key":"a","value":"1"}\n{"key":"b","value":"zwei"}\n') },
  'a list in JSON': { bytes: '[\n {"key": "a", "value": "1"},\n {"key": "b", "value": "zwei"}\n]\n' },
  'a list that is called NDJSON': {
    bytes: '[{"key":"a","value":"1"},\n{"key":"b","value":"zwei"}]',
    args: ['--format', 'ndjson'],
  },
  'blanks in cells that are no data': { bytes: 'key,value,ttl,encoding\na,1, ,utf8 \nb,zwei, 1h,\n' },
  'a list without our names': {
    bytes: '[{"id":"a","v":"1"},{"id":"b","v":"zwei"}]',
    args: ['--key', 'id', '--value', 'v'],
  },
  'an object as a map': { bytes: '{\n  "a": 1,\n  "b": "zwei"\n}' },
  'an object of objects': { bytes: '{"a":{"n":1},"b":{"n":"zwei"}}', args: ['--value', 'n'] },
  'objects behind one another': {
    bytes: '{\n  "key": "a",\n  "value": "1"\n}\n{\n  "key": "b",\n  "value": "zwei"\n}\n',
  },
  base64: {
    bytes: '{"key":"YQ==","value":"MQ=="}\n{"key":"Yg==","value":"endlaQ=="}',
    args: ['--key-encoding', 'base64', '--value-encoding', 'base64'],
  },
  'base64 in a table': { bytes: 'key,value,encoding\na,MQ==,utf8/base64\nb,zwei,utf8\n' },
  'what etcdctl writes': {
    bytes:
      '{"header":{"cluster_id":1,"revision":3},"kvs":[{"key":"YQ==","mod_revision":2,"value":"MQ=="},' +
      '{"key":"Yg==","mod_revision":3,"value":"endlaQ=="}],"count":2}\n',
  },
  'what Consul writes': {
    bytes:
      '[\n\t{\n\t\t"key": "a",\n\t\t"flags": 0,\n\t\t"value": "MQ=="\n\t},\n\t{"key":"b","flags":0,"value":"endlaQ=="}\n]',
  },
};

for (const [name, file] of Object.entries(spellings)) {
  test(`${name}: the same records`, async (t) => {
    const { code, err, stored } = await imported(file);
    t.is(code, 0, err);
    t.deepEqual(stored, rows);
  });
}

test('text in another encoding is read if the encoding is given, and otherwise refused with its line', async (t) => {
  const bytes = Buffer.from('key,value\r\na,1\r\ncaf\xe9,Z\xfcrich \x80\r\n', 'latin1');
  const told = await imported({ bytes, args: ['--encoding', 'windows-1252'] });
  t.deepEqual(told.stored, { a: '1', café: 'Zürich €' });
  const untold = await imported({ bytes });
  t.is(untold.code, 2);
  t.regex(untold.err, /line 3: the text is not valid UTF-8 \(byte e9\).*--encoding windows-1252/);
  t.false(Object.keys(untold.stored).some((key) => key.includes('\ufffd')));
  const unknown = await imported({ bytes, args: ['--encoding', 'klingon'] });
  t.regex(unknown.err, /unknown encoding "klingon"/);
});

test('numbers and other JSON stay as they are written', async (t) => {
  const lines = [
    '{"key":"id","value":12345678901234567890}',
    '{"key":"row","value": {"id":1234567890123456789, "price":1.10} }',
    '{"key":7,"value":1e400}',
    '{"key":"no","value":null}',
    '{"key":"tricky","value":["}\\\\","\\""]}',
  ];
  const { stored } = await imported({ bytes: lines.join('\n') });
  t.deepEqual(stored, {
    7: '1e400',
    id: '12345678901234567890',
    row: '{"id":1234567890123456789, "price":1.10}',
    no: 'null',
    tricky: '["}\\\\","\\""]',
  });
});

test('without a column of values the whole row is the value', async (t) => {
  const table = await imported({ bytes: 'id,name,iata\n1,"Oslo, Gardermoen",OSL\n', args: ['--key', 'IATA'] });
  t.deepEqual(table.stored, { OSL: '{"id":"1","name":"Oslo, Gardermoen","iata":"OSL"}' });
  const list = await imported({
    bytes: '[\n  {\n    "id": 12345678901234567890,\n    "name": "a b"\n  }\n]',
    args: ['--key', 'id'],
  });
  t.deepEqual(Object.entries(list.stored), [['12345678901234567890', '{"id":12345678901234567890,"name":"a b"}']]);
});

test('a misspelt name or an invalid record is reported, and nothing is stored', async (t) => {
  const wrong: readonly (readonly [File, RegExp])[] = [
    [{ bytes: 'id,name\n1,a\n', args: ['--key', 'iata'] }, /line 2: unknown column iata; expected one of: id, name/],
    [{ bytes: 'id,name\n1,a\n', args: ['--key', 'id', '--value', 'nmae'] }, /did you mean name\?/],
    [{ bytes: 'id,name\n1,a\n', args: ['--value', 'name'] }, /--value requires --key/],
    [{ bytes: 'id,name\n1,a\n' }, /--key is required\. .*\n.* header "id,name".*\n {2}kvctl import --key id\n/],
    [
      { bytes: `{"key":"deep","value":${'['.repeat(200_000)}${']'.repeat(200_000)}}` },
      /line 1: the JSON is nested more than 1000/,
    ],
    [{ bytes: `[${'['.repeat(200_000)}` }, /line 1: the JSON is nested more than 1000/],
    [
      { bytes: `{"key":"long","value":"${'x'.repeat(9 * 1024 * 1024)}` },
      /line 1: the record is longer than the maximum/,
    ],
    [{ bytes: `key,value\na,"${'x'.repeat(9 * 1024 * 1024)}` }, /the record is longer than the maximum/],
    [
      { bytes: `key,value,${'x,y,'.repeat(500_000)}` },
      /no header found in the first 1 MiB\. Check that the file has line breaks/,
    ],
    [{ bytes: 'key,value,key\na,1,b\n' }, /line 1: two columns are named "key"/],
    [{ bytes: '[{"key":"a","value":"1"' }, /line 1: the file is truncated/],
    [{ bytes: gzipSync('{"key":"a","value":"1"}\n').subarray(0, 30) }, /damaged or truncated/],
    [{ bytes: Buffer.from('PK\x03\x04 and so on') }, /a spreadsheet or a zip archive\. Save it as CSV/],
    [
      { bytes: '{"key":"a","flags":0,"value":"no base64!"}', args: ['--format', 'consul'] },
      /invalid JSON: expected '\[', but found '\{'/,
    ],
    [{ bytes: '[{"flags":0,"value":"MQ=="}]', args: ['--format', 'consul'] }, /line 1: the key is missing/],
  ];
  for (const [file, message] of wrong) {
    const { code, err, stored } = await imported(file);
    t.is(code, 2, err.slice(0, 300));
    t.regex(err, message);
    t.deepEqual(stored, {});
  }
});

test('etcd: a lease and a truncated listing are reported', async (t) => {
  const bytes =
    '{"header":{"revision":3,"cluster_id":1},"kvs":[{"key":"YQ==","lease":7,"value":"MQ=="},{"key":"Yg=="}],"more":true,"count":5}';
  const { stored, err } = await imported({ bytes });
  t.deepEqual(stored, { b: '' });
  t.regex(err, /skipped 1 key with an etcd lease/);
  t.regex(err, /etcd had 5 keys, but the file has only 2/);
});
