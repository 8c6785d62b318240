/** Leaderless buckets of every merge kind: their values survive, and later writes merge with them. */
import { type Store, text } from '../../../src/index.js';
import { mergeKinds } from '../../../src/protocol/wire/index.js';
import { collect } from '../../support/collect.js';
import { createBucket, type FeatureScenario } from './feature.js';

type MergeKind = (typeof mergeKinds)[number];

export const leaderlessBuckets = mergeKinds.map((kind) => `merge-${kind}`);

const bucketOf = (store: Store, kind: MergeKind) => store.bucket(`merge-${kind}`, { codec: text });

/** The distinct values of every key. A client may send a write twice, and both copies then stand as siblings. */
async function contentsOf(store: Store): Promise<Record<string, readonly string[]>> {
  const contents: Record<string, readonly string[]> = {};
  for (const kind of mergeKinds) {
    for (const { key, value, siblings } of await collect(bucketOf(store, kind).scan())) {
      contents[`${kind}/${key}`] = [...new Set(siblings ?? [value])].sort();
    }
  }
  return contents;
}

async function write(store: Store): Promise<void> {
  const siblings = bucketOf(store, 'siblings');
  const { context } = await siblings.put('anna', 'apples');
  await siblings.put('anna', 'pears', { context });
  await siblings.put('anna', 'plums', { context });
  await siblings.put('bert', 'deleted');
  await siblings.delete('bert');
  await bucketOf(store, 'newest').put('theme', 'light');
  await bucketOf(store, 'newest').put('theme', 'dark', { ttl: '1h' });
  for (const by of [40, 5, -3]) await bucketOf(store, 'counter').incr('likes', by);
  for (const member of ['red', 'green', 'blue']) await bucketOf(store, 'set').add('colours', member);
  await bucketOf(store, 'set').remove('colours', 'green');
  await bucketOf(store, 'flag').enable('beta');
  const map = bucketOf(store, 'map');
  await map.put('anna', 'Anna', { field: 'name' });
  await map.incr('anna', 7, { field: 'visits' });
  await map.add('anna', 'admin', { field: 'roles' });
  await map.enable('anna', { field: 'active' });
}

export const leaderless: FeatureScenario = async (t, { cluster, released }) => {
  const writeQuorum = cluster.nodeIds.length;
  for (const merge of mergeKinds) {
    await createBucket(released, `merge-${merge}`, { mode: 'leaderless', merge, writeQuorum });
  }
  await write(released.store);
  // This returns once all replicas are equal, so that no write is still in flight.
  await released.kvctl('shard', 'check');
  const contentsBefore = await contentsOf(released.store);
  const { context } = (await bucketOf(released.store, 'siblings').get('anna')) ?? {};
  const { members: colours } = await bucketOf(released.store, 'set').members('colours');
  t.match(colours.join(), /blue.*red/, 'the release keeps a set');
  t.match(
    contentsBefore,
    { 'counter/likes': ['42'], 'flag/beta': ['true'], 'newest/theme': ['dark'] },
    'the release merges',
  );
  t.match(contentsBefore['siblings/anna']?.join(), 'pears,plums', 'the release keeps siblings');

  return async (t, present, peer) => {
    for (const { build, store } of new Set([peer, present])) {
      t.strictSame(await contentsOf(store), contentsBefore, `the ${build.name} client reads every value`);
    }
    const { store } = present;
    await bucketOf(store, 'siblings').put('anna', 'figs', { context });
    await bucketOf(store, 'newest').put('theme', 'blue');
    await bucketOf(peer.store, 'counter').incr('likes', 8);
    await bucketOf(store, 'set').remove('colours', 'red');
    await bucketOf(peer.store, 'set').add('colours', 'yellow');
    await bucketOf(store, 'flag').disable('beta');
    await bucketOf(store, 'map').incr('anna', 1, { field: 'visits' });
    await present.kvctl('shard', 'check');
    const contentsAfter = await contentsOf(store);
    t.strictSame(
      contentsAfter['siblings/anna'],
      ['figs'],
      'a context of the release replaces the siblings that it has seen',
    );
    t.strictSame(contentsAfter['newest/theme'], ['blue']);
    t.strictSame(contentsAfter['counter/likes'], ['50']);
    const { members } = await bucketOf(store, 'set').members('colours');
    t.strictSame(members, [...colours.filter((member) => member !== 'red'), 'yellow']);
    t.equal((await bucketOf(store, 'flag').get('beta'))?.value, 'false');
    t.match(JSON.parse(contentsAfter['map/anna']?.[0] ?? '{}'), {
      name: 'Anna',
      visits: 8,
      roles: ['admin'],
      active: true,
    });
  };
};
