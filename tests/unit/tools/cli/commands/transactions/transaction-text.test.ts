/** Goal: the text form of a transaction is parsed as written, and a syntax error is reported with its line. */
import test from '#ava';
import { parseJsonTransaction } from '../../../../../../src/tools/cli/commands/transactions/transaction-json.js';
import {
  decodeInput,
  parseTextTransaction,
} from '../../../../../../src/tools/cli/commands/transactions/transaction-text.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';

const read = { key: (text: string) => Buffer.from(text), value: (text: string) => Buffer.from(text) };
const parse = (text: string) => parseTextTransaction(text, read);
const key = (text: string): Buffer => Buffer.from(text);

test('three parts are parsed, with comments, quotes, either line ending and TTLs', (t) => {
  const text =
    '# sell one\r\nnumber(stock) > 0\r\nrevision("a b") = 7\r\nvalue(k)!="x = y"\r\n\r\nincr stock -1\r\nput "a b" \'two words\' --ttl 1m\r\n\r\nget stock\r\n\r\n';
  t.deepEqual(parse(text), {
    if: [
      { key: key('stock'), is: '>', number: 0 },
      { key: key('a b'), is: '=', revision: 7 },
      { key: key('k'), is: '!=', value: key('x = y') },
    ],
    do: [
      { op: 'incr', key: key('stock'), by: -1 },
      { op: 'put', key: key('a b'), value: key('two words'), ttlMs: 60_000 },
    ],
    else: [{ op: 'get', key: key('stock') }],
  });
});

test('a text without comparisons begins with its operations, or with an empty line as for etcdctl', (t) => {
  const done = { if: [], do: [{ op: 'del', key: key('a') }].map((work) => ({ ...work, op: 'delete' })), else: [] };
  t.deepEqual(parse('del a'), done);
  t.deepEqual(parse('\ndel a\n'), done);
});

test('a line that ends with --bucket is about a key of that bucket', (t) => {
  t.deepEqual(parse('number(a) > 0 --bucket stock\nvalue(a) = "x --bucket y"\n\ndel a --bucket=stock\ndel a'), {
    if: [
      { key: key('a'), is: '>', number: 0, bucket: 'stock' },
      { key: key('a'), is: '=', value: key('x --bucket y') },
    ],
    do: [
      { op: 'delete', key: key('a'), bucket: 'stock' },
      { op: 'delete', key: key('a') },
    ],
    else: [],
  });
});

test('etcdctl files are accepted: mod is the revision, and create = 0 means that the key is absent', (t) => {
  t.deepEqual(parse('mod("key1") > "0"\ncreate("key2") = "0"\n\nput key1 "over"\n').if, [
    { key: key('key1'), is: '>', revision: 0 },
    { key: key('key2'), is: '=', revision: 0 },
  ]);
  t.throws(() => parse('version("k") > "3"\n\nget k'), { message: /can only be compared with 0.*version/ });
});

test('texts that differ in signs, empty lines, labels or quotes alone mean the same', (t) => {
  for (const [text, plain] of [
    ['value(k) == 7', 'value(k) = 7'],
    ['value(k)<>7', 'value(k) != 7'],
    ['m("k") = "7"', 'revision(k) = 7'],
    ['value(f(x)) = {"a": 1}', `value("f(x)") = '{"a": 1}'`],
    ['# sell\n\n\nvalue(k) = 7\n\nput a 1\n\n\n', 'value(k) = 7\n\nput a 1'],
    ['\n\n\nput a 1', 'put a 1'],
    [
      'value(k) = 7\n\n\nput a 1\n\nput b 1\nelse\n\nget a\n\nget b',
      'value(k) = 7\n\nput a 1\nput b 1\n\nget a\nget b',
    ],
    ['value(k) = 7\n\n# success requests:\n\n# failure requests:\nput a 1\n\n', 'value(k) = 7\nelse\nput a 1'],
    ['value(k) = 7\n\n\nget k\n', 'value(k) = 7\nelse\nget k'],
    ['touch a --forever', 'touch a'],
    ["value(k) = 'it's'", `value(k) = "it's"`],
    ['value(k)=<b>', 'value(k) = "<b>"'],
    ['value(k)!=~/bin', 'value(k) != "~/bin"'],
    ['"put" "a" "1" "--ttl" "1s"', 'put a 1 --ttl 1s'],
  ] as const) {
    t.deepEqual(parse(text), parse(plain), text);
  }
  t.like(parse('value(k) = 7\nelse\nput a 1'), { do: { length: 0 }, else: [{ op: 'put' }] });
});

test('a condition that is null is refused', (t) => {
  for (const name of ['expectedRevision', 'expectedValue', 'ifAbsent']) {
    const text = `{"then":[{"op":"put","key":"a","value":"1","${name}":null}]}`;
    t.throws(() => parseJsonTransaction(text), { code: 'BAD_REQUEST' });
  }
});

test('null in any other JSON field means that the field is absent', (t) => {
  const { request } = parseJsonTransaction(
    '{"if":[{"key":"a","bucket":null,"is":null,"revision":0,"number":null}],"then":[{"op":"put","key":"a","value":"1","ttlMs":null}],"timeoutMs":null}',
  );
  t.deepEqual(request, {
    if: [{ key: key('a'), revision: 0 }],
    do: [{ op: 'put', key: key('a'), value: key('1') }],
    else: [],
  });
});

test('writes take conditions, and a quoted word is no flag', (t) => {
  t.deepEqual(parse('put a "--ttl" --absent\ndel --revision=7 b\nput c {"a":1}').do, [
    { op: 'put', key: key('a'), value: key('--ttl'), ifAbsent: true },
    { op: 'delete', key: key('b'), ifRevision: 7 },
    { op: 'put', key: key('c'), value: key('{"a":1}') },
  ]);
});

test('a meaningless or ambiguous text is refused with its line number', (t) => {
  for (const [text, line, said] of [
    ['put a', 1, /put requires exactly one key and one value\. Quote text that contains spaces: put a/],
    ['get a\r\nget a b', 2, /get requires exactly one key: get a b/],
    ['steal a', 1, /unknown operation steal\. Use one of get, put, del, incr, append, touch/],
    ['stock > 0\n\nincr stock -1', 1, /as in `number\(stock\) > 0`/],
    ['stock>=1', 1, /as in `number\(stock\) >= 1`/],
    ['state == idle\n\nput state busy', 1, /as in `value\(state\) == idle`/],
    ['incr a much', 1, /much .* 2\^53/],
    ['size(a) > 3\n\nget a', 1, /a comparison must begin with revision\(KEY\)/],
    ['value(a) is 3\n\nget a', 1, /a comparison must begin with revision\(KEY\)/],
    ['value(a) = 1\nput a 2', 2, /Put an empty line between the comparisons and the operations/],
    ['value(a) = 1\n\nvalue(b) = 1\n\nput a 2', 3, /comparisons must come before the operations/],
    ['if value(a) = 1\nthen\nput a 2\nelse\nget a', 1, /leave out `if`/],
    ['value(a) = 1\n\nthen\nput a 2', 3, /leave out `then`/],
    ['pat a 1\n\nput b 1', 1, /unknown operation pat\./],
    ['put a 1\n\nput b 1', 3, /else part, which would never run/],
    ['put a 1\nelse\nput b 1', 2, /else part, which would never run/],
    ['value(a) = 1\n\n\nput b 1', 4, /leave one empty line/],
    ['value(a) = 1\n\n\nput b 1\n', 4, /leave one empty line/],
    ['\nput a 1\n\nput b 1\n', 4, /else part, which would never run/],
    ['value(a) = 1\n\n\nput b 1\n\n', 4, /leave one empty line/],
    ['\nput a 1\n\nput b 1\n\n', 4, /else part, which would never run/],
    ['value(a) = in progress', 1, /Quote a value that contains spaces/],
    ["put a '90s", 1, /closing quote/],
    ['put a --dark', 1, /quote a key or value that begins with two dashes/],
    ['value(a) = 1 then put b 1', 1, /unexpected text after the compared value/],
    ['value(a) = 1\n\n# the order\n\nput b 1', 5, /leave one empty line/],
    ['value(a) = 1\n\nget a\n\n\nget b', 6, /three parts/],
    ['value(a) = 1\n\nget b\n\nget c\n\nget d', 7, /three parts/],
    ['value(a) === 1', 1, /invalid operator ===\./],
    ['value(a) =< 1', 1, /invalid operator =<\./],
    ['value(a) =~ x', 1, /invalid operator =~\./],
    ['value(a) >=', 1, /a value is missing after the operator/],
    ['value(a) = 1 # paid', 1, /unexpected text after the compared value/],
    ['value(a) = 1 and value(b) = 2', 1, /unexpected text after the compared value/],
    ["value(a) = 'x' or 'y'", 1, /unexpected text after the compared value/],
    ['value(a)!=1&&value(b)=2', 1, /unexpected text after the compared value/],
    ['value(a)=1,number(b)>2', 1, /unexpected text after the compared value/],
    ['value(a) or value(b) = 2', 1, /must have exactly one key/],
    ['revision(a) = -1', 1, /must be 0 or greater, not -1/],
    ['put "a"b', 1, /requires exactly one key and one value/],
    ["put 'a b", 1, /closing quote/],
    ['put "" 1', 1, /key .* empty/],
    ['del --prefix', 1, /unknown flag of del --prefix/],
    ['put a --lease=1', 1, /unknown flag of put --lease/],
    ['put a --ttl 1h --ttl=2h', 1, /--ttl is given twice/],
    ['put a 1 --ttl', 1, /--ttl requires a value/],
    ['put a 1 --ttl soon', 1, /invalid duration/],
    ['put a 1 --absent=false', 1, /--absent does not accept a value/],
    ['put a 1 --absent --revision 3', 1, /--absent cannot be combined with --revision/],
    ['put a 1\n# again\ndel "a"', 3, /line 1 already writes this key/],
  ] as const) {
    const error = t.throws(() => parse(text), { code: 'BAD_REQUEST', message: said }, text);
    t.regex(String(error?.message), new RegExp(`^line ${line}: `), text);
  }
});

test('the JSON form is that of kv.txn', (t) => {
  const { request, requestId } = parseJsonTransaction(
    '{"if":[{"key":"a","revision":0}],"then":[{"op":"del","keyB64":"/w==","expectedValue":"\\"a\\":"}],"requestId":"r"}',
  );
  t.deepEqual(request, {
    if: [{ key: key('a'), revision: 0 }],
    do: [{ op: 'delete', key: Buffer.from([0xff]), ifValue: key('"a":') }],
    else: [],
  });
  t.is(requestId, 'r');
});

test('JSON with a field that is unknown, repeated, mistyped or misplaced is refused by its name', (t) => {
  const operation = (fields: string): string => `{"then":[{"op":"get","key":"a"},{${fields}}]}`;
  for (const [text, said] of [
    ['{"than":[]}', /than.* then\?/],
    ['{"then":[{"op":"get","key":"a"}],"th\\u0065n":[]}', /"then" is given twice/],
    ['{"then":[],"requestId":17}', /requestId must be text, not 17/],
    ['{"if":[{"key":"a","value":"1","op":"!="}]}', /item 1 of "if": unknown field op/],
    ['{"if":[{"key":"a","revision":"1"}]}', /revision must be a non-negative integer/],
    [operation('"op":"put","key":"a\\\\","value":"1","key":"b"'), /"key" is given twice/],
    [operation('"op":"put","key":"a","value":"1","valueB64":"Mg=="'), /value and valueB64 differ/],
    [operation('"op":"put","key":"a","valueB64":"no base64!"'), /valueB64 is not valid base64/],
    [operation('"op":"put","key":"a","value":"\\ud800"'), /value must be Unicode text/],
    [operation('"op":"put","key":"a","value":"1","revision":3'), /item 2 of "then": unknown field revision/],
    [operation('"op":"put","key":"a"'), /value is required/],
    [operation('"op":"incr","key":"a","value":"5"'), /unknown field value/],
    [operation('"op":"del","key":"a","value":"only if it is this"'), /unknown field value/],
    [operation('"op":"del","key":"a","ttl":5'), /unknown field ttl/],
  ] as const) {
    t.throws(() => parseJsonTransaction(text), { code: 'BAD_REQUEST', message: said }, text);
  }
});

test('a byte-order mark names the encoding, and bytes that are no text are refused with their line', (t) => {
  t.is(decodeInput(Buffer.from('\ufeffput a \u00e4')), 'put a \u00e4');
  t.is(decodeInput(Buffer.from('\ufeffput a \u00e4', 'utf16le')), 'put a \u00e4');
  t.deepEqual(parse(decodeInput(Buffer.from('# \u00e4\nput a 1', 'latin1'))), parse('put a 1'));
  t.throws(() => decodeInput(Buffer.from('put a 1\nput b \u00e4', 'latin1')), {
    message: /^line 2 is not valid UTF-8/,
  });
});

test('a --request-id that differs from the one in the JSON is refused', async (t) => {
  const client = new FakeClient();
  const input = [Buffer.from('{"then":[{"op":"incr","key":"a"}],"requestId":"one"}')];
  t.regex((await kvctl(['txn', '--request-id', 'other'], { client, input })).err, /--request-id differs/);
  t.deepEqual(client.calls, []);
});

test('exit code 4 when a comparison fails and there is no else branch', async (t) => {
  const client = new FakeClient();
  client.transactionResult = { succeeded: false, results: [] };
  const sendRequest = (input: string) => kvctl(['txn'], { client, input: [Buffer.from(input)] });
  t.is((await sendRequest('revision(a) = 1\n\ndel a')).code, 4);
  t.is((await sendRequest('revision(a) = 1\n\ndel a\n\nget a')).code, 0);
  t.regex(
    String((await sendRequest('revision(a) = 1\n\ndel a')).out),
    /^a comparison is false, so nothing was changed/,
  );
  const { out } = await kvctl(['txn'], { client, input: [Buffer.from('revision(a) = 1\n\ndel a')], isTTY: true });
  t.regex(String(out), /^a comparison is false, so nothing was changed\n/);
});

test('a terminal is told why a write has no revision', async (t) => {
  const client = new FakeClient();
  const errorOutput = async (revision: number | undefined, isTTY: boolean): Promise<string> => {
    const results = [
      { op: 'put', bucket: 'default', key: key('a'), found: false, ...(revision && { revision }) } as const,
    ];
    client.transactionResult = { succeeded: true, results };
    return (await kvctl(['txn'], { client, isTTY, input: [key('put a 1')] })).err;
  };
  t.regex(await errorOutput(undefined, true), /^REVISION is - for a write outside the shard that decided/);
  const inBucket = await kvctl(['txn', '-b', 'shop'], { client, isTTY: true, input: [key('put a 1')] });
  t.regex(inBucket.err, /`kvctl get KEY -b shop -o json`/);
  t.deepEqual([await errorOutput(7, true), await errorOutput(undefined, false)], ['', '']);
});
