/** The cluster and its buckets keep their identities, so a watch token of the release still says which bucket it belongs to. */
import { text } from '../../../src/index.js';
import { type BuildPrograms, createBucket, eventsUntilCaughtUp, type FeatureScenario } from './feature.js';

const watch = ({ store }: BuildPrograms, bucket: string, since?: string, minEvents = 0) =>
  eventsUntilCaughtUp(store.bucket(bucket, { codec: text }).watch({ since }), minEvents);

export const lineage: FeatureScenario = async (t, { released }) => {
  for (const name of ['recreated', 'unrelated']) await createBucket(released, name);
  const [removedWatch, unrelatedWatch] = [await watch(released, 'recreated'), await watch(released, 'unrelated')];
  await released.store.admin.removeBucket('recreated');
  await createBucket(released, 'recreated');
  const lineageBefore = (await released.client.map()).map.lineage;
  t.match(lineageBefore?.cluster, /^[0-9a-f]{16}$/, 'the release gives the cluster an identity');

  return async (t, present, peer) => {
    t.has((await present.client.map()).map.lineage, lineageBefore, 'no identity has changed');
    const { revision } = await present.client.put('unrelated', 'key', 'new');
    for (const programs of new Set([peer, present])) {
      const resume = async (bucket: string, since?: string) => (await watch(programs, bucket, since, 1)).events;
      t.strictSame(
        await resume('unrelated', unrelatedWatch.since),
        [`${revision} put key new`],
        `the ${programs.build.name} client resumes`,
      );
      t.strictSame(
        await resume('recreated', removedWatch.since),
        ['reset replaced'],
        'but not in a new bucket of the name',
      );
      t.strictSame(
        await resume('recreated', unrelatedWatch.since),
        ['reset diverged'],
        'nor with the token of another',
      );
    }
  };
};
