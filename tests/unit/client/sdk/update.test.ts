/** Goal: `update` with a request id reports a refusal as the shard gave it. Method: a fake client that records refusals. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import type { WatchClient } from '../../../../src/client/api/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { text } from '../../../../src/client/sdk/index.js';
import type { TransactionRequest } from '../../../../src/protocol/calls/index.js';
import { errorOfOutcome } from '../../../../src/protocol/calls/transactions/results.js';
import { codeNumber } from '../../../../src/protocol/wire/index.js';
import { served, stubClient } from '../../../support/fakes/stubs.js';
import { hangGuardMs } from '../../../support/hang-guard.js';

test('the refusal of a full bucket names the key', async (t) => {
  const full = { code: codeNumber('BUCKET_FULL'), place: 0, found: false, revision: 0, expiresAtMs: 0 };
  const keyClient = stubClient({
    lookUp: async () => ({ ...served, item: undefined }),
    transact: async (_bucket: string, request: TransactionRequest) => {
      throw errorOfOutcome(request.do?.[0], { ...full, value: Buffer.alloc(0) });
    },
  });
  const deps = { keyClient, watcher: {} as WatchClient, timeoutMs: hangGuardMs, valueCodec: text, keyCodec: text };
  const bucket = new Bucket<string>('carts', deps);
  const updated = bucket.update('anna', String, { initial: '', requestId: 'id' });
  await t.throwsAsync(updated, { instanceOf: RingraftError, code: 'BUCKET_FULL', message: /put of anna/ });
});
