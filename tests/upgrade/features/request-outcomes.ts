/**
 * What the release stored with a request id still decides a retry: the kind of the write, a refusal, and the result of a
 * transaction or a function. It does so even if the release has used one id with two first keys.
 */
import { connect } from 'nats';
import { type Store, text } from '../../../src/index.js';
import { operationTimeoutMs } from '../doors.js';
import { type BuildPrograms, createBucket, type FeatureScenario, outcomeOf } from './feature.js';

export const requestOutcomes: FeatureScenario = async (t, { cluster, released }) => {
  const connection = await connect({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  await createBucket(released, 'credits', { maxValueBytes: 10 });
  await createBucket(released, 'debits');
  await released.client.put('credits', 'note', 'kept', { requestId: 'put' });
  const putLarge = ({ client }: BuildPrograms) =>
    outcomeOf(client.put('credits', 'large', 'v'.repeat(11), { requestId: 'large' }));
  t.equal(await putLarge(released), 'TOO_LARGE');
  await released.kvctl('bucket', 'config', 'credits', '--max-value', '1KiB');
  const steps = ['credits', 'debits'].map((bucket) => ({ op: 'incr', bucket, key: 'sum', by: 5 }));
  // biome-ignore lint/suspicious/noThenProperty: the API names this field.
  const body = JSON.stringify({ then: steps, requestId: 'transfer', timeoutMs: 60_000 });
  const transfer = async () =>
    (await connection.request('kv.txn.+.credits.debits', body, { timeout: operationTimeoutMs })).json<object>();
  const response = await transfer();
  t.has(response, { succeeded: true }, 'the release runs a transaction over the buckets of its subject');
  const order = (store: Store, firstKey: string, requestId: string) =>
    store.transact(
      async (transaction) => {
        const debits = store.bucket('debits', { codec: text });
        transaction.put(debits, firstKey, '');
        const number = Number((await transaction.get(debits, 'orders')) ?? 0) + 1;
        transaction.put(debits, 'orders', String(number));
        return number;
      },
      { requestId },
    );
  const orderBoth = async (store: Store) => [await order(store, 'a', 'order'), await order(store, 'b', 'order')];
  t.strictSame(await orderBoth(released.store), [1, 2], 'the release records an id with its first key');

  return async (t, { client, store }, peer) => {
    for (const each of [store, peer.store]) t.strictSame(await orderBoth(each), [1, 2], 'both results stay');
    const retries = [
      await order(store, 'c', 'new'),
      await order(store, 'd', 'new'),
      await order(peer.store, 'c', 'new'),
    ];
    t.strictSame(retries, [3, 3, 3], 'a new id runs once, whatever its first key is');
    const deletion = client.delete('credits', 'note', { requestId: 'put' });
    t.equal(await outcomeOf(deletion), 'BAD_REQUEST', 'the id of a put is refused for a delete');
    t.equal(await putLarge(peer), 'TOO_LARGE', 'a refused write stays refused, although it would fit now');
    t.has(await transfer(), response, 'the transaction gets its first response');
    for (const { bucket, key } of steps) t.equal(String((await client.get(bucket, key))?.value), '5', 'and ran once');
  };
};
