/** Shards that the release split keep their arcs and their keys, and can be split again. */
import { text } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { type BuildPrograms, createBucket, type FeatureScenario } from './feature.js';

const keys = Array.from({ length: 300 }, (_, at) => `key-${100 + at}`);

const bucketOf = ({ store }: BuildPrograms) => store.bucket('spread', { codec: text });

async function shardsOf({ client }: BuildPrograms) {
  const { map } = await client.map();
  return map.shards.map(({ id, arcStart, arcEnd, split }) => ({ id, arcStart, arcEnd, from: split?.from }));
}

const splitShard = async ({ kvctl }: BuildPrograms, shard: number): Promise<number> =>
  JSON.parse(await kvctl('shard', 'split', String(shard), '-o', 'json')).into;

/** Each key is requested from the shard that the map names for it. */
async function readKeys(programs: BuildPrograms): Promise<readonly (string | undefined)[]> {
  return (await bucketOf(programs).getMany(keys)).map((entry) => entry?.value);
}

export const splits: FeatureScenario = async (t, { released }) => {
  await createBucket(released, 'spread');
  await bucketOf(released).putMany(keys.map((key) => [key, key]));
  const childShard = await splitShard(released, 1);
  const grandchildShard = await splitShard(released, childShard);
  const shardsBefore = await until('the map has both new shards', async () => {
    const shards = await shardsOf(released);
    return shards.some(({ id }) => id === grandchildShard) && shards;
  });
  const parents = shardsBefore.flatMap(({ from }) => from ?? []);
  t.strictSame(parents, [1, childShard], 'the release has split a shard, and its upper half again');

  return async (t, present, peer) => {
    for (const programs of new Set([peer, present])) {
      t.strictSame(await shardsOf(programs), shardsBefore, `the ${programs.build.name} client sees the same arcs`);
      t.strictSame(await readKeys(programs), keys, 'and every key');
    }
    await splitShard(peer, grandchildShard);
    t.strictSame(await readKeys(peer), keys, "today's nodes split such a shard again");
    t.strictSame(await collect(bucketOf(present).keys()), keys, 'and a scan has each key once');
    t.equal(await peer.kvctl('shard', 'check'), 'the replicas of every shard match\n');
  };
};
