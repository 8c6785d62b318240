/** Older versions of a value survive, and the bucket still keeps as many as before. */
import { type Store, text } from '../../../src/index.js';
import { createBucket, type FeatureScenario } from './feature.js';

export const historyBucket = 'versioned';

const bucketOf = (store: Store) => store.bucket(historyBucket, { codec: text });
const versionsOf = async (store: Store, key: string) => (await bucketOf(store).history(key))?.versions ?? [];
const valuesOf = async (store: Store, key: string) =>
  (await versionsOf(store, key)).map(({ op, value }) => value ?? op);

export const history: FeatureScenario = async (t, { released }) => {
  await createBucket(released, historyBucket, { history: 3 });
  const bucket = bucketOf(released.store);
  const { revision } = await bucket.put('theme', 'light');
  for (const value of ['dark', 'blue']) await bucket.put('theme', value);
  await bucket.put('deleted', 'once');
  await bucket.delete('deleted');
  t.strictSame(await valuesOf(released.store, 'deleted'), ['once', 'del'], 'the release keeps versions');
  const readVersions = (store: Store) => Promise.all([versionsOf(store, 'theme'), versionsOf(store, 'deleted')]);
  const versionsBefore = await readVersions(released.store);

  return async (t, present, peer) => {
    for (const { build, store } of new Set([peer, present])) {
      t.strictSame(await readVersions(store), versionsBefore, `the ${build.name} client reads every version`);
      t.equal((await bucketOf(store).get('theme', { revision }))?.value, 'light');
    }
    await bucketOf(present.store).put('theme', 'green');
    t.strictSame(await valuesOf(peer.store, 'theme'), ['dark', 'blue', 'green'], 'a write drops the oldest');
    t.equal(await bucketOf(peer.store).get('deleted'), undefined);
  };
};
