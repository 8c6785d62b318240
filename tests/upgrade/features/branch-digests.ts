/** The digest that the release stored with the outcome of a transaction still tells a retry's keys from those of the first attempt. */
import { type Store, text } from '../../../src/index.js';
import { createBucket, type FeatureScenario } from './feature.js';

export const branchDigests: FeatureScenario = async (t, { released }) => {
  await createBucket(released, 'payments');
  const bucketOf = (store: Store) => store.bucket('payments', { codec: text });
  await bucketOf(released.store).put('rate', '7');
  const pay = (store: Store, row: string, readKey: string) =>
    bucketOf(store).transaction().incr('balance', -5).put(row, '5').get(readKey).run({ requestId: 'payment' });
  const first = await pay(released.store, 'row-1', 'rate');
  await t.rejects(pay(released.store, 'row-1', 'fee'), { code: 'BAD_REQUEST' }, 'the release stores a digest');

  return async (t, { store }, peer) => {
    t.strictSame(await pay(peer.store, 'row-1', 'rate'), first, 'a retry gets its first response');
    t.has(await pay(store, 'row-2', 'rate'), { results: [{ number: -5 }, { key: 'row-2' }, { value: '7' }] });
    await t.rejects(pay(store, 'row-1', 'fee'), { code: 'BAD_REQUEST', happened: 'unknown' });
    t.equal(await bucketOf(store).get('row-2'), undefined, 'no retry has written');
  };
};
