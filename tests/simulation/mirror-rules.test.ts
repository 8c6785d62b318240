/** Goal: a mirror has the history and indexes that its source has now. Method: two followers in turn, against a simulated cluster. */
import test from '#ava';
import { RuleKeeper } from '../../src/client/mirror/rules.js';
import { type BucketRules, liveBucket, type MapBucket, mirrorsBucket } from '../../src/protocol/wire/index.js';
import { createBucket } from './bound-load.js';
import { clusterScenario } from './cluster-scenario.js';

test(
  'a mirror drops the rules that an earlier follower adopted without recording it',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.begin();
    await createBucket(s, mirrorsBucket, {});
    const bucket = await createBucket(s, 'orders', { mirror: { from: 'elsewhere', bucket: 'orders' } });
    await s.ask({ op: 'createIndex', name: 'orders', index: 'own', on: '$.own' });
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const follow = async (rules: BucketRules) => {
      await s.wait(new RuleKeeper({ client: s.client.raw, logger, bucket }).take(rules));
      await s.run(500);
      const { history, indexes = [] } = liveBucket(s.map.buckets, 'orders') as MapBucket;
      return [history, indexes.map(({ name }) => name)];
    };
    const price = { name: 'price', on: '$.price', isUnique: false };
    t.deepEqual(await follow({ history: 4, indexes: [price] }), [4, ['own', 'price']]);
    t.deepEqual(await follow({ indexes: [] }), [undefined, ['own']]);
  }),
);
