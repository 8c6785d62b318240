/** Goal: base64 in a request is decoded strictly, and in linear time. */
import test from '#ava';
import { fromBase64 } from '../../../../../src/gateway/api/requests/fields.js';

test('padding is optional, but must be complete', (t) => {
  const decoded = ['', 'YQ', 'YQ==', 'YWI', 'YWI=', 'YWJj'].map((text) => fromBase64(text, 'it').toString());
  t.deepEqual(decoded, ['', 'a', 'a', 'ab', 'ab', 'abc']);
  for (const text of ['Y', 'YQ=', 'YQ===', 'YWJj=', 'YQ==YQ==', 'YW Jj', 'YWJj\n', 'YW-_'])
    t.throws(() => fromBase64(text, 'it'), { code: 'BAD_REQUEST' }, text);
});

test('a megabyte of padding before another character is refused without blocking the node', (t) => {
  const before = process.cpuUsage();
  t.throws(() => fromBase64(`${'='.repeat(1024 * 1024)}x`, 'it'), { code: 'BAD_REQUEST' });
  t.true(process.cpuUsage(before).user < 5_000_000);
});
