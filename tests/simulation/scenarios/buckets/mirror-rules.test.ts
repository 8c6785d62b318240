/**
 * Goal: a mirror has the rules that its source has now, as far as its cluster supports them.
 * Method: followers and promotions are given the rules, in a simulated cluster.
 */
import test from '#ava';
import { levelFor } from '../../../../src/base/index.js';
import { isMirror, promoteMirror } from '../../../../src/client/mirror/index.js';
import { RuleAdopter } from '../../../../src/client/mirror/rules.js';
import {
  type BucketRules,
  findLiveBucket,
  type MapBucket,
  mirrorsBucket,
} from '../../../../src/protocol/wire/index.js';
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

test(
  'a forced promotion goes without a maximum value size that its feature level lacks',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    for (const node of s.cluster.founders) node.highestLevel = levelFor('largeValues') - 1;
    await s.start();
    await createBucket(s, mirrorsBucket, {});
    const bucket = await createBucket(s, 'orders', { mirror: { from: 'elsewhere', bucket: 'orders' } });
    if (!isMirror(bucket)) throw new Error('the bucket is no mirror');
    const client = s.client.raw;
    await s.wait(
      new RuleAdopter({ client, logger, bucket }).onSourceRules({ maxValueBytes: 2 ** 20, ttlMs: 60_000, indexes: [] }),
    );
    await s.runFor(500);
    const deps = { client, clock: s.client.process.clock, signal: new AbortController().signal, timeoutMs: 5000 };
    const { warnings } = await s.wait(promoteMirror(deps, bucket, { isForced: true }));
    t.regex(warnings.join(), /maxValueBytes above 900000 requires feature level 15/);
    t.like(findLiveBucket(s.map.buckets, 'orders'), { mirror: undefined, maxValueBytes: 0, ttlMs: 60_000 });
  }),
);
