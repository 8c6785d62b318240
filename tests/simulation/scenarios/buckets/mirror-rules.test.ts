/**
 * Goal: a mirror has the rules that its source has now, as far as its cluster supports them.
 * Method: followers and promotions are given the rules, in a simulated cluster.
 */
import test from '#ava';
import {
  type BucketRules,
  findLiveBucket,
  type MapBucket,
  mirrorsBucket,
} from '../../../../src/protocol/wire/index.js';
import { RuleAdopter } from '../../../../src/router/mirror/rules.js';
import { createBucket } from '../../workloads/quota-load.js';
import { clusterScenario } from '../cluster-scenario.js';

const logger = { debug() {}, info() {}, warn() {}, error() {} };

test(
  'a mirror drops the rules that an earlier follower adopted without recording it',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    await createBucket(s, mirrorsBucket, {});
    const bucket = await createBucket(s, 'orders', { mirror: { from: 'elsewhere', bucket: 'orders' } });
    await s.manage({ op: 'createIndex', name: 'orders', index: 'own', on: '$.own' });
    const follow = async (rules: BucketRules) => {
      await s.wait(new RuleAdopter({ client: s.client.raw, logger, bucket }).onSourceRules(rules));
      await s.runFor(500);
      const { history, indexes = [] } = findLiveBucket(s.map.buckets, 'orders') as MapBucket;
      return [history, indexes.map(({ name }) => name)];
    };
    const price = { name: 'price', on: '$.price', isUnique: false };
    t.deepEqual(await follow({ history: 4, indexes: [price] }), [4, ['own', 'price']]);
    t.deepEqual(await follow({ indexes: [] }), [undefined, ['own']]);
  }),
);
