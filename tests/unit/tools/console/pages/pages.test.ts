/** Goal: console pages show values faithfully, and keep live data in order. */
import test from '#ava';
import { stalenessOf } from '../../../../../src/tools/console/pages/api/staleness.js';
import { kindText } from '../../../../../src/tools/console/pages/buckets/bucket-kinds.js';
import { arcPath } from '../../../../../src/tools/console/pages/cluster/arcs.js';
import { chartWindow } from '../../../../../src/tools/console/pages/cluster/chart-window.js';
import { nodeActionOf } from '../../../../../src/tools/console/pages/cluster/node-actions.js';
import { copyProgressText, durationText, rateText } from '../../../../../src/tools/console/pages/quantities.js';
import { hexDumpOf } from '../../../../../src/tools/console/pages/values/hex-text.js';
import {
  indentedJson,
  jsonSyntaxError,
  markUniqueLines,
  tokenizeJson,
} from '../../../../../src/tools/console/pages/values/json-text.js';
import {
  editableFormOf,
  formatBytesAs,
  keyIdOf,
  parseBytes,
  type ValueInputFormat,
} from '../../../../../src/tools/console/pages/values/value-formats.js';

test('a chart shows one minute at first, and grows with its samples to ten', (t) => {
  t.deepEqual(
    [undefined, 990, 800, 0].map((first) => chartWindow(first, 1000)[0]),
    [940, 940, 800, 400],
  );
});

test('data is current only while it is recent, and neither its read nor the poll fails', (t) => {
  const healthy = { cluster: { health: 'healthy', sentence: 'Healthy.' } } as const;
  const down = { cluster: { health: 'down', sentence: 'Down: n2 is down. No majority. No spare node.' } } as const;
  const [read, failed] = [{ readAtMs: 1000 }, { readAtMs: 1000, failure: 'timed out' }];
  t.is(stalenessOf(read, healthy, 6000), undefined);
  t.is(stalenessOf(read, down, 6000), undefined);
  t.is(stalenessOf({}, healthy, 60_000), undefined, 'the first read is still running');
  t.deepEqual(stalenessOf(read, healthy, 60_000), {});
  t.deepEqual(stalenessOf(failed, healthy, 1000), { cause: 'timed out.' });
  t.deepEqual(stalenessOf(failed, down, 1000), { cause: 'timed out. Down: n2 is down. No majority.' });
  for (const reading of [read, failed, {}])
    t.deepEqual(stalenessOf(reading, { ...down, failure: 'no NATS' }, 1000), { cause: 'no NATS.' });
});

test('a duration is rounded to two units, and a setting keeps all', (t) => {
  const hourMs = 3_600_000;
  t.deepEqual(
    [-5, 3.24, 250.4, 1500, 44_022.683627, 90_000, 2 * hourMs - 900, 71 * hourMs].map((ms) => durationText(ms)),
    ['0 ms', '3.2 ms', '250 ms', '1.5 sec', '44 sec', '1 min, 30 sec', '2 hr', '2 days, 23 hr'],
  );
  t.is(durationText(25.5 * hourMs, Infinity), '1 day, 1 hr, 30 min');
});

test('a single error does not read as none', (t) => {
  t.deepEqual([0, 0.01, 0.48, 1234.4].map(rateText), ['0', '0.1', '0.5', '1,234']);
});

test('removal is offered only for a node that was drained, or that the manager has given up on', (t) => {
  const actionsFor = (state: 'up' | 'silent' | 'down') =>
    (['up', 'down', 'drained'] as const).map((condition) => nodeActionOf({ condition, state }));
  t.deepEqual(actionsFor('up'), ['drain', 'drain', 'decommission']);
  t.deepEqual(actionsFor('silent'), ['drain', 'decommission', 'decommission']);
  t.deepEqual(actionsFor('down'), ['drain', 'decommission', 'decommission']);
});

test('JSON is indented as it is written: numbers keep their digits, fields their order', (t) => {
  const text = '{"b":12345678901234567890,"a":[1.50,{},[],null],"c":"x: {\\"y\\"}"}';
  const indented = indentedJson(text);
  t.is(
    indented,
    '{\n  "b": 12345678901234567890,\n  "a": [\n    1.50,\n    {},\n    [],\n    null\n  ],\n  "c": "x: {\\"y\\"}"\n}',
  );
  t.is(indentedJson(indented), indented);
  t.deepEqual(
    tokenizeJson('{"a":"b"}').map(({ type }) => type),
    ['plain', 'name', 'plain', 'string', 'plain'],
  );
  // A truncated prefix of a long value.
  t.is(indentedJson('{"a":["bc'), '{\n  "a": [\n    "bc');
});

test('bytes are shown as a hex dump, with offsets and characters', (t) => {
  const [first = '', second = ''] = hexDumpOf(Buffer.from('0123456789abcdef\0é').toString('base64')).split('\n');
  t.regex(first, /^000000 {2}30 31 .* 66 {2}0123456789abcdef$/);
  t.regex(second, /^000010 {2}00 c3 a9 +···$/);
});

test('a copy shows its total once there is an estimate', (t) => {
  t.deepEqual([copyProgressText(93e6, 372e6), copyProgressText(93e6, null)], ['93 MB of about 372 MB', '93 MB']);
});

test('a whole ring is drawn in parts', (t) => {
  t.is(arcPath(1, 2, 0, 0.25), 'M0.00 -2.00 A2 2 0 0 1 2.00 0.00 L1.00 0.00 A1 1 0 0 0 0.00 -1.00Z');
  t.is(arcPath(1, 2, 0, 1).match(/Z/g)?.length, 2);
});

test('bytes come back from the form in which they were typed', (t) => {
  const all = Uint8Array.from({ length: 256 }, (_, at) => at);
  for (const form of ['hex', 'base64'] as const)
    t.deepEqual(parseBytes(form, formatBytesAs(form, all) ?? ''), all, form);
  t.is(formatBytesAs('hex', all.subarray(0, 17)), '00 01 02 03 04 05 06 07 08 09 0a 0b 0c 0d 0e 0f\n10');
  const lines = Buffer.from('\ufeffä\r\nb\r\n');
  // A text field returns the lines with different line endings.
  const typed = formatBytesAs('text', lines)?.replaceAll('\r', '') ?? '';
  t.deepEqual(Buffer.from(parseBytes('text', typed, '\r\n')), lines);
});

test('siblings keep their bytes in the editor', (t) => {
  const saved = (...values: Parameters<typeof editableFormOf>[0]): string => {
    const { form, text, lineEnd } = editableFormOf(values);
    return Buffer.from(parseBytes(form, text.replaceAll('\r\n', '\n'), lineEnd)).toString('latin1');
  };
  const [text, binary] = [
    { type: 'text', data: 'a\r\nb' },
    { type: 'bytes', data: 'AP8=' },
  ] as const;
  t.is(saved(text, { type: 'text', data: 'c' }), 'a\r\nb\r\nc');
  t.is(saved(text, { type: 'text', data: 'c\n' }), 'a\r\nbc\n');
  t.is(saved(text, binary), 'a\r\nb\x00\xff');
  t.is(saved(binary, text), '\x00\xffa\r\nb');
});

test('bytes that would not round-trip are not text, and invalid hex or base64 is refused', (t) => {
  for (const bytes of [Buffer.of(0xff), Buffer.from('a\r\nb\n')]) t.is(formatBytesAs('text', bytes), undefined);
  for (const [form, typed] of [
    ['hex', '0'],
    ['hex', '0g'],
    ['base64', '!'],
  ] as const satisfies readonly (readonly [ValueInputFormat, string])[]) {
    t.throws(() => parseBytes(form, typed), { message: /hex|base64/i }, typed);
  }
});

test('text counts as broken JSON if it replaces JSON or newly begins like it', (t) => {
  for (const [text, before, isBroken] of [
    ['{"a":1,}', undefined, true],
    [' [1', 'plain', true],
    ['"a":1}', '{"a":1}', true],
    ['', '[]', true],
    ['{"a":2}', '{"a":1}', false],
    ['null', '{"a":1}', false],
    ['plain', undefined, false],
    ['plain', '17', false],
    ['[INFO] stopped', '[INFO] started', false],
  ] as const) {
    t.is(jsonSyntaxError(text, before === undefined ? undefined : { data: before }) !== undefined, isBroken, text);
  }
  t.truthy(jsonSyntaxError('x', { type: 'json', data: '{"cut' }));
});

test('a conflict marks the lines that the other value lacks', (t) => {
  t.deepEqual(markUniqueLines('a,\nb', 'a\nc'), [
    ['a,', false],
    ['b', true],
  ]);
});

test('a page encodes the name of a key as the server does', (t) => {
  for (const name of ['a', 'ü/???>>>', '😀']) t.is(keyIdOf(name), Buffer.from(name).toString('base64url'));
});

test('a bucket is called never stale only if its reads are linearizable', (t) => {
  const plain = { mode: 'consistent', level: 'linearizable', merge: null, isOrdered: false, source: null };
  const textOf = (settings: object) => kindText({ ...plain, ...settings } as never);
  t.is(textOf({}), 'sharded: reads are never stale');
  t.is(textOf({ isOrdered: true }), 'ordered: reads are never stale');
  t.is(textOf({ level: 'one' }), 'sharded: reads may be stale (level one)');
  t.is(textOf({ level: 'lease' }), 'sharded: reads at level lease');
  t.is(textOf({ mode: 'available' }), 'sharded: reads may be stale without a majority');
  t.is(textOf({ source: 'orders of paris' }), 'sharded: reads lag behind the source');
  t.is(textOf({ mode: 'leaderless', merge: 'set' }), 'leaderless: sets');
});
