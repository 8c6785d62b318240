/** Goal: a call finds the successor of a removed bucket. */
import test from '#ava';
import { type BucketId, RingraftError } from '../../../../src/base/index.js';
import { withBucket } from '../../../../src/protocol/calls/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';

test('a call on a removed ordered bucket is repeated on its successor', async (t) => {
  let bucket = aBucket({ ordered: true });
  const client = {
    bucketNamed: async () => bucket,
    latestMap: async () => {
      bucket = { ...bucket, id: 2 as BucketId };
      return aClusterMap([], [], { buckets: [bucket] });
    },
  };
  const usedId = await withBucket(client, 'default', async ({ id }) => {
    if (id === 1) throw new RingraftError('NOT_FOUND', 'the bucket was removed');
    return Number(id);
  });
  t.is(usedId, 2);
});
