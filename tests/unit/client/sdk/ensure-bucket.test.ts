/**
 * Goal: an application's `ensureBucket` is as patient as the store's other calls.
 * Method: a fake watcher describes the bucket, with the responses that the test lists.
 */
import test from '#ava';
import { bucketId, RingraftError, systemClock } from '../../../../src/base/index.js';
import { type EnsureDeps, ensureBucket } from '../../../../src/client/sdk/ensure-bucket.js';
import { normalizeBucket, type SourceDescription } from '../../../../src/protocol/wire/index.js';
import { hangGuardMs } from '../../../support/hang-guard.js';

const missing: SourceDescription = { nowMs: 0 };
const present: SourceDescription = { nowMs: 0, bucket: normalizeBucket({ id: bucketId(1), name: 'users' }) };

/** The last response repeats. */
function partsWith(...responses: readonly (SourceDescription | RingraftError)[]): EnsureDeps {
  let calls = 0;
  const describe = async (): Promise<SourceDescription> => {
    const response = responses[Math.min(calls++, responses.length - 1)];
    if (response instanceof RingraftError) throw response;
    return response as SourceDescription;
  };
  return { client: undefined, clock: systemClock, watcher: { describe }, timeoutMs: hangGuardMs };
}

test('it asks again while no node can describe the bucket', async (t) => {
  const deps = partsWith(new RingraftError('UNREACHABLE', 'nobody'), new RingraftError('TIMEOUT', 'late'), present);
  t.like(await ensureBucket(deps, 'users', {}), { name: 'users' });
});

test('a node that has not heard of a new bucket yet does not fail it', async (t) => {
  t.like(await ensureBucket(partsWith(missing, present), 'users', {}), { name: 'users' });
  await t.throwsAsync(ensureBucket(partsWith(missing), 'users', {}), {
    code: 'DENIED',
    message: /bucket users does not exist/,
  });
});

test("it ends at the store's timeout", async (t) => {
  const describe = (_bucket: string, signal: AbortSignal): Promise<never> =>
    new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  const deps = { client: undefined, clock: systemClock, watcher: { describe }, timeoutMs: 10 };
  await t.throwsAsync(ensureBucket(deps, 'users', {}), { code: 'TIMEOUT' });
});
