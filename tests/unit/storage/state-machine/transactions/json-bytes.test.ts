/** Goal: a shard knows exactly how large a value is in a JSON response. Method: comparison with what the NATS API writes. */
import test from '#ava';
import { bytesField } from '../../../../../src/gateway/api/responses/response.js';
import { jsonBytesOf } from '../../../../../src/storage/state-machine/transactions/json-bytes.js';
import { fc } from '../../../../support/fast-check.js';

test('the size of a value in JSON is that of its escaped text, or of its base64', async (t) => {
  const values = fc.oneof(
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    fc.uint8Array({ max: 127 }).map((bytes) => Buffer.from(bytes)),
    fc.string({ unit: 'binary' }).map((text) => Buffer.from(text)),
  );
  await fc.assert(
    fc.property(values, (value) => {
      const [written] = Object.values(bytesField('value', value));
      t.is(jsonBytesOf(value), Buffer.byteLength(JSON.stringify(written)) - 2);
    }),
  );
});
