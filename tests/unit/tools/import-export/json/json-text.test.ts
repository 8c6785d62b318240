/** Goal: objects with only string values are parsed as `JSON.parse` does, and everything else is left to it. */
import test from '#ava';
import { randomBetween, seededRandom } from '../../../../../src/base/index.js';
import { parseStringOnlyObject } from '../../../../../src/tools/import-export/json/json-text.js';

const parsed = (text: string) => {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
};

test('objects of strings are parsed, with whitespace, escapes and duplicate names', (t) => {
  for (const text of [
    '{"key":"row/1","value":"one"}',
    ' {\t"key" : "a" ,\r\n "value" : "b" } ',
    '{"key":"a \\"quoted\\" one","value":"{\\"n\\":1}"}',
    '{"key":"\\u00e5\\\\","value":""}',
    '{"a":"1","a":"2"}',
  ]) {
    t.deepEqual(parseStringOnlyObject(text), JSON.parse(text), text);
  }
});

test('objects with other values, and invalid JSON, are left alone', (t) => {
  for (const text of [
    '',
    '{}',
    '[]',
    '{"a":1}',
    '{"a":"b","c":null}',
    '{"a":"b",}',
    '{"a":"b"',
    '{"a":"b"} x',
    '{"a":"b\tc"}',
    '{"a":"\\x"}',
    '{"a" "b"}',
    '{"__proto__":"b"}',
    '"a"',
  ]) {
    t.is(parseStringOnlyObject(text), undefined, text);
  }
});

test('random texts are read as JSON.parse reads them, or not at all', (t) => {
  const random = seededRandom(29);
  const pick = (list: readonly string[]) => list[randomBetween(random, 0, list.length - 1)];
  const chunks = ['{', '}', '"', '"a"', '"b"', ':', ',', ' ', '\\', '\\n', '\n', '1', 'é', '\u007f'];
  let read = 0;
  for (let round = 0; round < 50_000; round++) {
    const inner = Array.from({ length: randomBetween(random, 0, 5) }, () => pick(chunks)).join('');
    const text = `{"a":"b"${inner}${pick(['}', '"}', ',"c":"d"}'])}`;
    const fields = parseStringOnlyObject(text);
    if (fields === undefined) continue;
    read++;
    t.deepEqual(fields, parsed(text), text);
  }
  t.true(read > 1000, `${read}`);
});
