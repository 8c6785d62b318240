/** Goal: after an unknown outcome, `mayRetry` is true exactly for calls with a request id. Method: a client whose writes all fail. */
import test from '#ava';
import { type ErrorCode, RingraftError, systemClock, systemRandom } from '../../../../src/base/index.js';
import type { WatchClient } from '../../../../src/client/api/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { bytes, text } from '../../../../src/client/sdk/index.js';
import { PartlyFailedError } from '../../../../src/client/sdk/multi-key-writes.js';
import { transact } from '../../../../src/client/sdk/transact.js';
import { served, stubClient } from '../../../support/fakes/stubs.js';
import { hangGuardMs } from '../../../support/hang-guard.js';

type Options = { readonly requestId?: string };

const watcher = {} as WatchClient;

/** All writes fail with one error object, as those of one batch do. */
function failingWith(code: ErrorCode) {
  const error = new RingraftError(code, 'failed', { happened: 'unknown', fields: { subject: 'kv' } });
  const fail = () => Promise.reject(error);
  const many = async () => [
    { ok: true as const, result: { found: true, revision: 1 } },
    { ok: false as const, error },
  ];
  const writes = { put: fail, incr: fail, delete: fail, transact: fail, putMany: many, deleteMany: many };
  const keyClient = stubClient({ ...writes, lookUp: async () => ({ ...served, item: undefined }) });
  const deps = { keyClient, watcher, timeoutMs: hangGuardMs, valueCodec: text, keyCodec: text };
  const bucket = new Bucket<string>('carts', deps);
  const running = { ...deps, clock: systemClock, random: systemRandom };
  const calls: Record<string, (options: Options) => Promise<unknown>> = {
    put: (options) => bucket.put('a', 'x', options),
    incr: (options) => bucket.incr('a', 1, options),
    delete: (options) => bucket.delete('a', options),
    update: (options) => bucket.update('a', String, { initial: '', ...options }),
    putMany: (options) => bucket.putMany(Object.entries({ a: 'x', b: 'x' }), options),
    deleteMany: (options) => bucket.deleteMany(['a', 'b'], options),
    transaction: (options) => bucket.transaction().put('a', 'x').run(options),
    transact: (options) => transact(running, async (tx) => tx.put(bucket, 'a', 'x'), options),
  };
  return { keys: keyClient, bucket, calls };
}

const withId = { requestId: 'id' };

test('a write that timed out may be retried only with a request id', async (t) => {
  const expected = { code: 'TIMEOUT', happened: 'unknown', fields: { subject: 'kv' } };
  for (const [name, call] of Object.entries(failingWith('TIMEOUT').calls)) {
    t.like(await t.throwsAsync(call(withId), { instanceOf: RingraftError }), { ...expected, mayRetry: true }, name);
    t.like(await t.throwsAsync(call({})), { ...expected, mayRetry: false }, name);
  }
});

test('a request id does not make a permanent error retryable', async (t) => {
  for (const [name, call] of Object.entries(failingWith('CLOSED').calls)) {
    t.like(await t.throwsAsync(call(withId)), { code: 'CLOSED', mayRetry: false }, name);
  }
});

test('the outcome of each key accounts for the request id', async (t) => {
  const deleted = failingWith('TIMEOUT').bucket.deleteMany(['a', 'b'], withId);
  const { outcomes } = await t.throwsAsync(deleted, { instanceOf: PartlyFailedError });
  t.like(outcomes, [{ ok: true }, { ok: false, error: { mayRetry: true } }]);
});

test('the request id of an update does not cover a write that its function makes', async (t) => {
  const { keys, bucket } = failingWith('TIMEOUT');
  const change = async () => String(await bucket.incr('other'));
  Object.assign(keys, { transact: async () => ({ succeeded: false, results: [] }) });
  const updated = bucket.update('a', change, { initial: '', ...withId });
  t.like(await t.throwsAsync(updated), { code: 'TIMEOUT', mayRetry: false });
});

test('calls that share an error each name their own key, even from a reused buffer', async (t) => {
  const deps = {
    keyClient: failingWith('TIMEOUT').keys,
    watcher,
    timeoutMs: hangGuardMs,
    valueCodec: text,
    keyCodec: bytes,
  };
  const bucket = new Bucket<string, string, Buffer>('carts', deps);
  const key = Buffer.from('a');
  const calls = [bucket.put(key, 'x'), bucket.incr(key.fill('b')), bucket.delete(key.fill(0xff))];
  const errors = await Promise.all(calls.map((call) => t.throwsAsync(call, { instanceOf: RingraftError })));
  t.deepEqual(
    errors.map(({ fields }) => fields.key),
    ['a', 'b', { base64: '/w==' }],
  );
});
