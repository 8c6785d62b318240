/** Goal: a program that declares its bucket at every start can use one that an administrator has created, and no other settings get lost. */
import test from '#ava';
import { configureStream } from '../../../../src/node/jetstream-api/stream-commands.js';
import type { StreamParts } from '../../../../src/node/jetstream-api/streams.js';
import { echoEntry, encodeEchoed } from '../../../../src/protocol/wire/index.js';

function partsOf(settings: object = {}, managesBuckets = true): StreamParts {
  const bucket = { id: 2, name: 'b', ttlMs: 0, maxValueBytes: 0, ...settings };
  const client = {
    map: async () => ({ map: { buckets: [bucket], replication: 1 } }),
    manage: async () => ({ done: true, epoch: 1, bucket }),
  };
  const ordered = { read: async () => ({ versions: [], upTo: 0, head: { revision: 0, versions: 0 } }) };
  const counts = { of: async () => ({ keys: 0, bytes: 0 }) };
  return { client, ordered, counts, clock: { wallMs: () => 0 }, managesBuckets } as unknown as StreamParts;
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

const errorOf = async (parts: StreamParts, config: Record<string, unknown>): Promise<number | undefined> => {
  const answer = await configureStream(parts, 'STREAM.CREATE', 'KV_b', config);
  return 'error' in answer ? answer.error.err_code : undefined;
};

test('a bucket that clients manage conflicts with every setting that a program can choose', async (t) => {
  const config = {
    ...{ description: 'd', metadata: { a: 'b' }, max_bytes: 1000, max_msg_size: 10 },
    ...{ storage: 'memory', compression: 's2', num_replicas: 3, discard: 'new' },
  };
  const bucket = {
    ...{ ordered: true, ringTag: 2, description: 'd', maxBytes: 1000, maxValueBytes: 10 },
    metadata: { a: 'b', [echoEntry]: encodeEchoed(config) },
  };
  const sentBack = { ...config, allow_direct: true, metadata: { a: 'b', '_nats.level': '5', '_nats.ver': '2.15.1' } };
  t.is(await errorOf(partsOf(bucket), sentBack), undefined);
  for (const field of Object.keys(config)) {
    t.is(await errorOf(partsOf(bucket), { ...config, [field]: undefined }), 10058, field);
    t.is(await errorOf(partsOf(bucket, false), { ...config, [field]: undefined }), undefined, field);
  }
});

test("an administrator's bucket conflicts only with settings that change what it stores", async (t) => {
  const parts = partsOf({ maxBytes: 1000, maxValueBytes: 10 });
  t.is(await errorOf(parts, { storage: 'memory', num_replicas: 3, placement: { cluster: 'east' } }), undefined);
  for (const config of [
    ...[{ max_msgs_per_subject: 2 }, { max_msgs_per_subject: -1 }, { max_age: 1e9 }, { max_bytes: 1 }],
    ...[{ max_msgs: 5 }, { retention: 'interest' }, { subjects: ['other.>'] }, { discard_new_per_subject: true }],
  ])
    t.is(await errorOf(parts, config), 10058, JSON.stringify(config));
});
