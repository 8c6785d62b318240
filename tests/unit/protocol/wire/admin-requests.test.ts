/** Goal: a field that a handler computes with reaches it only with the right type. Method: payloads. */
import test from '#ava';
import { parseAdminRequest } from '../../../../src/protocol/wire/index.js';

test('the position of a page of leases must consist of numbers', (t) => {
  const parse = (after: unknown) => parseAdminRequest(Buffer.from(JSON.stringify({ op: 'leases', bucket: 1, after })));
  for (const after of [undefined, { shard: 0, revision: 0 }, { shard: 3, revision: 2 ** 40 }])
    t.notThrows(() => parse(after));
  for (const after of [null, 'next', { shard: 1 }, { shard: { toString: 1 }, revision: 0 }])
    t.throws(() => parse(after), { code: 'BAD_REQUEST' });
});
