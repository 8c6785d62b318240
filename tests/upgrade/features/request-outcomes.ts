/** What the release stored with a request id still decides a retry: the kind of the write, a refusal, and the result of a transaction. */
import { connect } from 'nats';
import { operationTimeoutMs } from '../doors.js';
import { createBucket, type FeatureScenario, outcomeOf } from './feature.js';

export const requestOutcomes: FeatureScenario = async (t, { cluster, released }) => {
  const connection = await connect({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  await createBucket(released, 'credits', { maxValueBytes: 10 });
  await createBucket(released, 'debits');
  await released.client.put('credits', 'note', 'kept', { requestId: 'put' });
  const putLarge = () => outcomeOf(released.client.put('credits', 'large', 'v'.repeat(11), { requestId: 'large' }));
  t.equal(await putLarge(), 'TOO_LARGE');
  await released.kvctl('bucket', 'config', 'credits', '--max-value', '1KiB');
  const steps = ['credits', 'debits'].map((bucket) => ({ op: 'incr', bucket, key: 'sum', by: 5 }));
  // biome-ignore lint/suspicious/noThenProperty: the API names this field.
  const body = JSON.stringify({ then: steps, requestId: 'transfer', timeoutMs: 60_000 });
  const transfer = async () =>
    (await connection.request('kv.txn.+.credits.debits', body, { timeout: operationTimeoutMs })).json<object>();
  const response = await transfer();
  t.has(response, { succeeded: true }, 'the release runs a transaction over the buckets of its subject');

  return async (t, { client }) => {
    const deletion = client.delete('credits', 'note', { requestId: 'put' });
    t.equal(await outcomeOf(deletion), 'BAD_REQUEST', 'the id of a put is refused for a delete');
    t.equal(await putLarge(), 'TOO_LARGE', 'a refused write stays refused, although it would fit now');
    t.has(await transfer(), response, 'the transaction gets its first response');
    for (const { bucket, key } of steps) t.equal(String((await client.get(bucket, key))?.value), '5', 'and ran once');
  };
};
