/** Goal: a program that declares its bucket at every start can use one that an administrator has created. */
import test from '#ava';
import { configureStream } from '../../../../src/node/jetstream-api/stream-commands.js';
import type { StreamParts } from '../../../../src/node/jetstream-api/streams.js';

function partsOf(settings: object = {}): StreamParts {
  const bucket = { id: 2, name: 'b', ttlMs: 0, maxValueBytes: 0, ...settings };
  const client = {
    map: async () => ({ map: { buckets: [bucket], replication: 1 } }),
    manage: async () => ({ done: true, epoch: 1, bucket }),
  };
  return { client, managesBuckets: true } as unknown as StreamParts;
}

test('a description conflicts only with a sharded bucket that has labels', async (t) => {
  const create = (parts: StreamParts) => configureStream(parts, 'STREAM.CREATE', 'KV_b', { description: 'mine' });
  t.like(await create(partsOf()), { config: { name: 'KV_b', description: undefined } });
  t.like(await create(partsOf({ description: 'other' })), { error: { err_code: 10058 } });
});

test('an update of a sharded bucket with too many replicas reports the real number', async (t) => {
  const update = (parts: StreamParts) => configureStream(parts, 'STREAM.UPDATE', 'KV_b', { num_replicas: 3 });
  t.like(await update(partsOf()), { config: { num_replicas: 1 } });
  t.like(await update(partsOf({ ordered: true })), { error: { err_code: 10069 } });
});
