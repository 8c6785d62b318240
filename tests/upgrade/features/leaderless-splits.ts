/**
 * Leaderless keys that the release divided among the halves of a shard are all there, and contexts from before the split still
 * apply. The keys hold what came with the same release: fields that one edit wrote, and a counter with a TTL.
 */
import { text } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { type BuildPrograms, createBucket, type FeatureScenario } from './feature.js';

/** Enough for every half to get some. */
const keys = Array.from({ length: 40 }, (_, at) => `key-${10 + at}`);

const bucketOf = ({ store }: BuildPrograms, name: string) => store.bucket(name, { codec: text });

const contentsOf = async (programs: BuildPrograms) =>
  (await collect(bucketOf(programs, 'edited').scan())).map(({ key, value }) => [key, JSON.parse(value)]);

export const leaderlessSplits: FeatureScenario = async (t, { cluster, released }) => {
  const writeQuorum = cluster.nodeIds.length;
  await createBucket(released, 'edited', { mode: 'leaderless', merge: 'map', writeQuorum });
  await createBucket(released, 'expiring', { mode: 'leaderless', merge: 'counter', writeQuorum });
  const editedBucket = bucketOf(released, 'edited');
  await Promise.all(
    keys.map((key) =>
      editedBucket.edit(key, [
        { op: 'put', field: 'name', value: key },
        { op: 'add', field: 'tags', members: ['a', 'b'] },
      ]),
    ),
  );
  await bucketOf(released, 'expiring').incr('visits', 7, { ttl: '1h' });
  // This returns once all replicas are equal, so the contexts also cover an edit that was sent twice.
  await released.kvctl('shard', 'check');
  const contexts = (await editedBucket.getMany(keys)).map((entry) => entry?.context);
  const { expiresAtMs } = (await released.client.get('expiring', 'visits')) ?? {};
  t.ok(expiresAtMs, 'the release gives a counter a TTL');
  const withTags = (...tags: string[]) => keys.map((key) => [key, { name: key, tags }]);

  return async (t, present, peer) => {
    for (const programs of new Set([peer, present])) {
      t.strictSame(await contentsOf(programs), withTags('a', 'b'), `the ${programs.build.name} client scans every key`);
      const counter = await programs.client.get('expiring', 'visits');
      t.strictSame([String(counter?.value), counter?.expiresAtMs], ['7', expiresAtMs], 'and the counter has its TTL');
    }
    const bucket = bucketOf(present, 'edited');
    await Promise.all(keys.map((key, at) => bucket.remove(key, 'a', { field: 'tags', context: contexts[at] })));
    t.strictSame(await contentsOf(peer), withTags('b'), 'a context of the release removes one member of an edit');
  };
};
