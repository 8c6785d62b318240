/** Goal: the `max_payload` that a backup names for its restore is one with which the target accepts every key. */
import test from '#ava';
import { payloadNeededToRestore } from '../../../../../src/tools/backup/index.js';

const mebibyte = 2 ** 20;

const linesOf = (...fields: readonly object[]): Buffer =>
  Buffer.from(fields.map((field) => `${JSON.stringify({ bucket: 1, key: 'k', ...field })}\n`).join(''));

test('a line that is long only because of its escapes needs no higher limit', (t) => {
  t.is(payloadNeededToRestore(linesOf({ revision: 1, value: '\0'.repeat(20_000) }, { gone: true }), 65_536), 0);
});

test('a large value needs more than its own message', (t) => {
  const value = 'x'.repeat(mebibyte);
  t.is(payloadNeededToRestore(linesOf({ revision: 1, value: '' }, { revision: 2, value }), mebibyte), 2 * mebibyte);
  t.true(payloadNeededToRestore(linesOf({ value }), mebibyte) > 4 * mebibyte, 'in a leaderless bucket');
});
