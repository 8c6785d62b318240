/** Goal: the kind of a JSON file is detected correctly, and no part of a file is skipped silently. */
import test from '#ava';
import { runImport } from '../../../../support/fakes/fake-import.js';

const argsOf = (text: string): readonly string[] => text.split(' ').filter((word) => word !== '');
const two = { a: '1', b: '2' };
const rows = '[{"id":"a","n":1},{"id":"b","n":2}]';
const named = '--key id --value n';
const ndjson = `${named} --format ndjson`;
/** Longer than the sample from which the kind of a file is detected. */
const long = `"text":"${'x'.repeat(200_000)}"`;
const oid = '65f1c2a9e4b0a1b2c3d4e5f6';
const document = `{"_id":{"$oid":"${oid}"},"n":{"$numberLong":"9007199254740993"}}`;
const etcd = '{"header":{"cluster_id":1,"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="}],"count":1}\n';

type Case = readonly [
  name: string,
  text: string,
  args: string,
  stored: Readonly<Record<string, string>>,
  said?: RegExp,
];

const readable: readonly Case[] = [
  ['rows in data', `{"total":2,"data":${rows}}`, named, two, /rows in data, and skipped the other fields: "total"/],
  ['rows in data, over lines', `{\n"data": [\n{"key":"a","value":1},\n{"key":"b","value":2}]}`, '', two],
  ['rows two levels down', `{"result":{"hits":${rows}}}`, named, two],
  ['pages of rows', '{"data":[{"id":"a","n":1}]}\n{"data":[{"id":"b","n":2}]}\n', named, two],
  ['a long line with a list before its key', `{"tags":[],${long},"id":"a","n":1}\n{"id":"b","n":2}\n`, ndjson, two],
  ['a long line with rows before its key', `{"items":${rows},${long},"id":"c","n":3}\n`, ndjson, { c: '3' }],
  ['a long page of rows', `{"data":${rows},${long}}\n`, ndjson, two],
  [
    'a long map whose rows have a list before their key',
    `{"x":{"parts":[],"id":"a","n":1},"y":{"parts":[{"id":"c","n":3}],${long},"id":"b","n":2}}`,
    named,
    two,
  ],
  [
    'a long map in which one row has a list before its key',
    `{"x":{"id":"a","n":1},"y":{"id":"b","n":2},"z":{"parts":[{"id":"d","n":4}],${long},"id":"c","n":3}}`,
    named,
    { ...two, c: '3' },
  ],
  ['a long result behind the id of a request', `{"request":{"id":"r"},"result":{"hits":${rows},${long}}}`, named, two],
  ['a short page of rows without a line end', `{"users":${rows}}`, ndjson, two],
  ['the export of an empty bucket', '', '', {}],
  ['no rows in data', '{"data":[]}', named, {}],
  ['one of two lists', `{"x":[{"id":"c","n":3}],"y":${rows}}`, `${named} --rows y`, two],
  [
    'a list in a row',
    '{"id":"a","n":1,"data":[{"id":"b","n":2}]}',
    named,
    { a: '1' },
    /its list data may hold the rows.*\n.* --rows data\n/,
  ],
  ['an object of values in a field', '{"base":"x",\n"rates":{"a":1,"b":"2"},"at":3}', '--rows rates', two],
  ['an object of rows two levels down', '{"r":{"s":{"a":{"n":1},"b":{"n":2}}}}', '--rows r.s --value n', two],
  ['an object of rows with their keys', '{"r":{"x":{"id":"a","n":1},"y":{"id":"b","n":2}}}', `--rows r ${named}`, two],
  [
    'a short list among settings',
    '{"theme":"dark green","tags":[{"a":1}]}',
    '',
    { theme: 'dark green', tags: '[{"a":1}]' },
  ],
  ['items of an API', '{"totalCount":1,"items":[{"key":"a","value":1}],"next":null}', '', { a: '1' }],
  ['told to be a map', '{"data":[{"key":"a","value":1}]}', '--format map', { data: '[{"key":"a","value":1}]' }],
  ['mongoexport', `${document}\n`, '--key _id', { [oid]: document }],
  ['mongoexport without --key', `[${document}]`, '', { [oid]: document }, /the keys come from field _id/],
  ['mongoexport with a long as key', document, '--key n --value _id.$oid', { '9007199254740993': oid }],
  ['lines that are called JSON', '{"key":"a","value":1}\n{"key":"b","value":2}\n', '--format json', two],
  ['a map in base64', '{"a":"MQ==","b":"Mg=="}', '--value-encoding base64', two],
  ['a header that is not of etcd', '{"header":{"revision":3},"a":1}', '', { header: '{"revision":3}', a: '1' }],
  [
    'the fields of etcd with plain words',
    '{"header":{"revision":3},"kvs":[{"key":"name","value":"test"}]}',
    '',
    { header: '{"revision":3}', kvs: '[{"key":"name","value":"test"}]' },
  ],
  ['a header alone', '{"header":{"revision":"B"}}', '', { header: '{"revision":"B"}' }],
  [
    'etcd with sorted fields',
    '{"count":1,"header":{"revision":3},"kvs":[{"key":"YQ==","value":"MQ=="}]}',
    '',
    { a: '1' },
  ],
  ['Consul with base64 that looks like a word', '[{"key":"a","flags":0,"value":"bmls"}]', '', { a: 'nil' }],
  ['etcd without keys', '{"header":{"cluster_id":1,"member_id":2,"revision":1,"raft_term":2}}', '', {}],
  [
    "Consul's HTTP API",
    '[{"LockIndex":0,"Key":"a","Flags":0,"Value":"MQ==","CreateIndex":1,"ModifyIndex":1},{"Key":"d/","Flags":0,"Value":null}]',
    '',
    { a: '1', 'd/': '' },
  ],
];

for (const [name, text, args, stored, said] of readable) {
  test(`${name}: read as meant`, async (t) => {
    const ran = await runImport(text, argsOf(args));
    t.is(ran.code, 0, ran.err);
    t.deepEqual(ran.stored, stored);
    if (said !== undefined) t.regex(ran.err, said);
  });
}

test('what only looks like a known kind, or would be stored changed, is refused', async (t) => {
  const wrong: readonly (readonly [text: string, args: string, said: RegExp])[] = [
    ['[{"key":"a","flags":0,"value":"hello"}]', '', /unknown field flags.*--format consul.*--key key --value value/],
    ['[{"key":"theme","flags":0,"value":"dark"},{"key":"n","flags":1,"value":"1024"}]', '', /unknown field flags/],
    ['[{"key":"a","flags":0,"value":"darkMode"},{"key":"b","flags":0,"value":null}]', '', /unknown field flags/],
    [`{"items":${rows}}\n{"id":"c","n":3,"items":${rows}}\n`, named, /line 1: unknown column id/],
    ['[{"Key":"theme","Flags":0,"Value":"dark"}]', '', /unknown field Flags.*--format consul/],
    [`{"users":${rows}}`, '--key di', /unknown column di/],
    ['[{"key":"a","flags":["x"],"value":"MQ=="}]', '', /unknown field flags/],
    ['[{"key":"a","flags":0,"value":"MQ=="},{"key":"b","flags":0,"value":"on"}]', '', /unknown field flags/],
    ['[{"key":"a","flags":0,"value":"hello"}]', '--format consul', /line 1, key "a": the value is not valid base64/],
    ['{"theme":"dark","items":[{"key":"a","value":1}]}', '', /"items" may hold the rows.*--format map/s],
    [`{"items":${rows},"data":${rows}}`, '', /may hold the rows/],
    ['{"r":{"s":7}}', '--rows r.s', /the field r\.s must hold a list or an object, not /],
    ['{"r":[]}', '--rows r.s', /the field r must hold an object with the field s, not a list/],
    ['{"a":1}', '--format etcd', /line 1: not an etcd export/],
    [`{"x":${rows},"y":${rows}}`, named, /both x and y hold rows, .*\n.* --rows x/],
    [`{"data":${rows}}`, `${named} --rows date`, /cannot find the rows: unknown field date/],
    ['{"key":"a","value":"1","value":"2"}', '', /line 1: the field value occurs twice/],
    ['{"id":1,"id":2}', '--key id', /line 1: the field id occurs twice/],
    [
      '{"key":"a","value":"\\ud83d"}',
      '',
      /line 1, key "a": the value is not valid Unicode: it contains the unpaired surrogate "\\ud83d"/,
    ],
    ['{"\\udc00":1}', '', /line 1, key ".*": the key is not valid Unicode/],
    ['{"key":"a","value":"x","siblings":["x","\\ud83d"]}', '', /"siblings" must be a JSON list of strings/],
    ['{"_id":{"a":"1"}}', '--key _id', /the key field _id must be a string or a number, not an object/],
  ];
  for (const [text, args, said] of wrong) {
    const { code, err, stored } = await runImport(text, argsOf(args));
    t.is(code, 2, `${text}: ${err}`);
    t.regex(err, said);
    t.deepEqual(stored, {}, text);
  }
});

test('a second document, or a page after the first, fails the import', async (t) => {
  const consul = '[{"key":"a","flags":0,"value":"MQ=="}]\n';
  for (const first of [etcd, consul, '[{"key":"a","value":"1"}]\n', '{\n"a":"1"}\n']) {
    for (const second of [first, '<html>Bad gateway</html>']) {
      const { code, err, stored } = await runImport(first + second);
      t.is(code, 2, first);
      t.regex(err, /line \d: invalid JSON: more text follows the end/);
      t.deepEqual(stored, { a: '1' });
    }
  }
});

test('files with unusual fields or options are imported, with a note of what is not kept', async (t) => {
  for (const [text, args, stored, note] of [
    [etcd, '--key id', { a: '1' }, /--key and --value are ignored/],
    [etcd.replace('"cluster_id":1', '"cluster_id":"cdf8"'), '', { a: '1' }],
    [
      etcd.replace('}],', ',"create_revision":2,"by":1}],"at":2,'),
      '',
      { a: '1' },
      /"by" is not imported\n.*"at" is not imported/,
    ],
    [etcd.replace(',"value":"MQ=="', '},{"key":"Yg=="'), '', { a: '', b: '' }, /--keys-only/],
    ['[{"key":"a","flags":"0","value":"MQ==","by":1}]', '', { a: '1' }, /"by" is not imported/],
    ['[{"key":"a","flags":0}]', '--format consul', { a: '' }, /1 key had no value/],
    ['{"key":"a","value":"1","key":"a","revision":1,"revision":2}', '', { a: '1' }],
    ['{"key":"","value":"0"}\n{"key":"a","value":"1"}', '--prefix a', { a: '1' }, /skipped 1 key/],
  ] as const) {
    const result = await runImport(text, args.split(' ').filter(Boolean));
    t.deepEqual([result.code, result.stored], [text.includes('"by"') ? 8 : 0, stored], text);
    if (note !== undefined) t.regex(result.err, note, text);
  }
});
