/** Indexes still find old values and follow new writes, and a unique value is still refused for a second key. */
import { json, type Store, type Where } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { createBucket, type FeatureScenario, outcomeOf } from './feature.js';

type Person = { readonly email: string; readonly age: number };

export const indexedBucket = 'people';

const bucketOf = (store: Store) => store.bucket(indexedBucket, { codec: json<Person>() });
const find = async (store: Store, where: Where) => (await collect(bucketOf(store).find(where))).map(({ key }) => key);

/** The order by age is the reverse of the order by key, so a scan cannot stand in for the index. */
const people = Array.from(
  { length: 20 },
  (_, at) => [`p${10 + at}`, { email: `p${10 + at}@example.org`, age: 40 - at }] as const,
);

export const indexes: FeatureScenario = async (t, { released }) => {
  const { admin } = released.store;
  await createBucket(released, indexedBucket);
  // The build of the indexes finds the first half, and writes maintain them for the second.
  await bucketOf(released.store).putMany(people.slice(0, 10));
  await admin.createIndex(indexedBucket, 'age', '$.age');
  await admin.createIndex(indexedBucket, 'email', '$.email', { unique: true });
  for (const [key, person] of people.slice(10)) await bucketOf(released.store).put(key, person);
  const keysByAge = people.map(([key]) => key).reverse();
  t.strictSame(await find(released.store, { age: {} }), keysByAge, 'the release has an index');

  return async (t, present, peer) => {
    for (const { build, store } of new Set([peer, present])) {
      t.strictSame(
        await find(store, { age: {} }),
        keysByAge,
        `the ${build.name} client finds every key in index order`,
      );
      t.strictSame(await find(store, { email: 'p12@example.org' }), ['p12']);
      for (const email of ['p10@example.org', 'p29@example.org']) {
        t.equal(await outcomeOf(bucketOf(store).put('second', { email, age: 1 })), 'NOT_UNIQUE', `${email} is taken`);
      }
    }
    await bucketOf(present.store).put('p10', { email: 'moved@example.org', age: 5 });
    await bucketOf(peer.store).put('second', { email: 'p10@example.org', age: 1 });
    t.strictSame(await find(peer.store, { age: { lt: 22 } }), ['second', 'p10', 'p29'], 'writes add entries');
    t.strictSame(await find(present.store, { age: 40 }), [], 'and remove the entries of the release');

    const declareTogether = (name: string, on: string) =>
      Promise.all(
        [peer, present].map(({ store }) =>
          outcomeOf(store.admin.createIndex(indexedBucket, name, on, { unique: true })),
        ),
      );
    await bucketOf(present.store).put('twin', { email: 'twin@example.org', age: 1 });
    t.strictSame(
      await declareTogether('years', '$.age'),
      ['NOT_UNIQUE', 'NOT_UNIQUE'],
      'both clients find a duplicate',
    );
    await bucketOf(present.store).delete('twin');
    t.strictSame(await declareTogether('years', '$.age'), ['succeeded', 'succeeded'], 'and then none');
  };
};
