/** Goal: every kind of request for changes has the bytes that nodes of release 0.6 send and read. Method: recorded messages. */
import test from '#ava';
import type { BucketId, ShardId } from '../../../../src/base/index.js';
import {
  type ChangeFeedQuery,
  decodeChangesRequest,
  encodeChangesRequest,
  WildcardFilter,
} from '../../../../src/protocol/wire/index.js';

const bucketId = 7 as BucketId;
const [firstShard, shardId] = [1, 2] as [ShardId, ShardId];
const prefix = Buffer.from('k');
const versions = {
  after: 5,
  retainedUpTo: 6,
  isNewestOnly: true,
  withoutValues: false,
  maxCount: 9,
  shardRevision: 8,
  failoverNumber: 3,
  pin: 'p',
};
const changes = { type: 'changes', bucketId, waitMs: 0, isFresh: false } as const;

const recordedQueries: Record<string, readonly [hex: string, query: ChangeFeedQuery]> = {
  'a subscription': [
    '0a0201021202040018e807300740107a020900',
    { ...changes, shards: [firstShard, shardId], since: [4, 0], failoverNumbers: [9, 0], waitMs: 1000, shardCount: 16 },
  ],
  'a linearizable page of one key': [
    '0a0101120104200130074a016b50015864',
    { ...changes, shards: [firstShard], since: [4], isFresh: true, prefix, isExact: true, maxBytes: 100 },
  ],
  removals: ['0a0102120104280130074010', { type: 'removals', bucketId, shardId, since: 4, shardCount: 16 }],
  'expired keys': ['0a010212010430073801', { type: 'expired', bucketId, shardId, since: 4 }],
  versions: [
    '0a0102200130074a016ba2010f080510061801280930083803420170820403612e2a',
    {
      type: 'versions',
      bucketId,
      shardId,
      versions,
      waitMs: 0,
      isFresh: true,
      prefix,
      filter: WildcardFilter.parse('a.*'),
    },
  ],
};

for (const [name, [hex, query]] of Object.entries(recordedQueries)) {
  test(`a request has the bytes of the releases: ${name}`, (t) => {
    t.is(encodeChangesRequest(query).toString('hex'), hex);
    const decodedQuery = decodeChangesRequest(Buffer.from(hex, 'hex'));
    t.is(decodedQuery.type, query.type);
    t.is(encodeChangesRequest(decodedQuery).toString('hex'), hex);
  });
}
