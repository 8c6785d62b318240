/** An ordered bucket keeps its labels, versions and markers, and its sequence continues without a gap. */
import { type Store, text } from '../../../src/index.js';
import { createBucket, eventsUntilCaughtUp, type FeatureScenario } from './feature.js';

/** Capitals came with the same release. */
export const orderedBucket = 'Steps';

const bucketOf = (store: Store) => store.bucket(orderedBucket, { codec: text });

export const orderedBuckets: FeatureScenario = async (t, { released }) => {
  const labels = { description: 'steps of orders', metadata: { owner: 'shop' } };
  await createBucket(released, orderedBucket, { ordered: true, history: 4, ...labels });
  const bucket = bucketOf(released.store);
  await bucket.put('a', 'ordered');
  await bucket.put('b', 'ordered');
  const { since } = await eventsUntilCaughtUp(bucket.watch());
  await bucket.put('a', 'paid');
  await bucket.delete('b');
  await bucket.put('c', 'mistaken');
  await bucket.delete('c', { purge: true });
  const replay = async (store: Store, from: { afterRevision: number } | { since: typeof since }) =>
    (await eventsUntilCaughtUp(bucketOf(store).watch(from))).events;
  const writtenEvents = ['1 put a ordered', '2 put b ordered', '3 put a paid', '4 delete b', '6 delete c'];
  t.strictSame(await replay(released.store, { afterRevision: 0 }), writtenEvents, 'the release orders all changes');
  const histories = (store: Store) =>
    Promise.all(['a', 'b', 'c'].map(async (key) => (await bucketOf(store).history(key))?.versions));
  const historiesBefore = await histories(released.store);

  return async (t, present, peer) => {
    await bucketOf(present.store).put('d', 'new');
    await bucketOf(peer.store).put('e', 'old');
    const allEvents = [...writtenEvents, '7 put d new', '8 put e old'];
    for (const { build, store, client } of new Set([peer, present])) {
      t.strictSame(await histories(store), historiesBefore, `the ${build.name} client reads every version and marker`);
      t.strictSame(
        await replay(store, { afterRevision: 0 }),
        allEvents,
        'replays them in one sequence with the new ones',
      );
      t.strictSame(await replay(store, { since }), allEvents.slice(2), 'and resumes from a token of the release');
      const settings = (await client.map()).map.buckets.find(({ name }) => name === orderedBucket);
      t.has(settings, labels, 'the bucket has its labels');
    }
  };
};
