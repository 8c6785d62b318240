/** What the release stored for an application's session still decides a resend: its outcomes, and which of them were acknowledged. */
import { connect } from 'nats';
import { succeeded } from '../../support/nats/succeeded.js';
import { operationTimeoutMs } from '../doors.js';
import { createBucket, type FeatureScenario } from './feature.js';

export const sessions: FeatureScenario = async (t, { cluster, released }) => {
  const connection = await connect({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  await createBucket(released, 'visits');
  const increment = (lowest: number, sequence: number) => {
    const session = `4f0c2d9e7b1a48c6a3d5e8 ${lowest} ${sequence}`;
    const body = JSON.stringify({ key: 'home', session, timeoutMs: 60_000 });
    return connection.request('kv.incr.visits', body, { timeout: operationTimeoutMs });
  };
  await succeeded(increment(1, 1));
  const response = (await succeeded(increment(2, 2))).json();
  t.strictSame((await increment(2, 2)).json(), response, 'the release remembers the outcome');

  return async (t, { client }) => {
    t.strictSame((await increment(2, 2)).json(), response, 'a resend gets its first response');
    t.has((await increment(1, 1)).json(), { error: { code: 'SESSION_EXPIRED' } }, 'an acknowledged write is refused');
    await succeeded(increment(3, 3));
    t.equal(String((await client.get('visits', 'home'))?.value), '3', 'each write ran once');
  };
};
