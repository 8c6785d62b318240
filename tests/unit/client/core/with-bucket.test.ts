/** Goal: a call finds the successor of a removed bucket, also through a client that a program has implemented itself. */
import test from '#ava';
import { type BucketId, RingraftError } from '../../../../src/base/index.js';
import { type RingraftClient, withBucket } from '../../../../src/client/core/index.js';
import { aBucket } from '../../../support/builders/maps.js';

test('a client with only the public methods refreshes its map', async (t) => {
  let bucket = aBucket({ ordered: true });
  const client = {
    bucketNamed: async () => bucket,
    map: async () => {
      bucket = { ...bucket, id: 2 as BucketId };
    },
  } as unknown as RingraftClient;
  const usedId = await withBucket(client, 'default', async ({ id }) => {
    if (id === 1) throw new RingraftError('NOT_FOUND', 'the bucket was removed');
    return Number(id);
  });
  t.is(usedId, 2);
});
