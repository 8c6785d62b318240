/** Goal: text is decoded only if all of it is valid in its encoding. */
import test from '#ava';
import { decodeText, tryDecodeText } from '../../../../src/base/text/index.js';

test('base64 may lack its padding, and hex may have either case', (t) => {
  for (const text of ['YQ==', 'YQ']) t.is(String(decodeText(text, 'base64', 'key')), 'a');
  t.is(String(decodeText('6a6B', 'hex', 'key')), 'jk');
  t.deepEqual(tryDecodeText('-_8', 'base64url'), Buffer.from([0xfb, 0xff]));
});

test('ordinary text is not taken for base64 or hex', (t) => {
  for (const text of ['hello world', 'abcd    ', 'hello', 'hello1', '-_8', 'YQ==YQ=='])
    t.is(tryDecodeText(text, 'base64'), undefined, text);
  for (const text of ['6', '6g', '61 62'])
    t.throws(() => decodeText(text, 'hex', 'key'), { code: 'BAD_REQUEST' }, text);
});

test('hex of many mebibytes is decoded', (t) => {
  t.is(decodeText('ab'.repeat(8_000_000), 'hex', 'value').length, 8_000_000);
});
