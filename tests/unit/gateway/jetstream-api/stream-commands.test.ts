/** Goal: a program that declares its bucket at every start can use one that an administrator has created, and no other settings get lost. */
import test from '#ava';
import { bucketId } from '../../../../src/base/index.js';
import { configureStream } from '../../../../src/gateway/jetstream-api/stream-commands.js';
import type { JetStreamDeps } from '../../../../src/gateway/jetstream-api/streams.js';
import { echoMetadataKey, encodeEchoedSettings } from '../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap } from '../../../support/builders/maps.js';
import { stubRouter } from '../../../support/fakes/stubs.js';

function depsOf(settings: object = {}, managesBuckets = true, keys: string[] = []): JetStreamDeps {
  const bucket = aBucket({ id: bucketId(2), name: 'b', ...settings });
  const router = stubRouter({
    latestMap: async () => aClusterMap([], [], { buckets: [bucket], replication: 3 }),
    bucketNamed: async () => bucket,
    async *scan() {
      for (const key of keys) yield { key: Buffer.from(key), value: Buffer.alloc(0), revision: 1 };
    },
    admin: {
      manage: async ({ op: _, ...changed }) => ({ done: true, epoch: 1, bucket: Object.assign(bucket, changed) }),
    },
  });
  const orderedReads = { read: async () => ({ versions: [], upTo: 0, head: { revision: 0, versions: 0 } }) };
  const bucketCounter = { totalsOf: async () => ({ keys: 0, bytes: 0 }) };
  return {
    router,
    orderedReads,
    bucketCounter,
    clock: { wallMs: () => 0 },
    managesBuckets,
  } as unknown as JetStreamDeps;
}

test('a description conflicts only with a sharded bucket that has labels', async (t) => {
  const create = (deps: JetStreamDeps) => configureStream(deps, 'STREAM.CREATE', 'KV_b', { description: 'mine' });
  t.like(await create(depsOf()), { config: { name: 'KV_b', description: undefined } });
  t.like(await create(depsOf({ description: 'other' })), { error: { err_code: 10058 } });
});

test('an update of a sharded bucket with too many replicas reports the real number', async (t) => {
  const update = (deps: JetStreamDeps) => configureStream(deps, 'STREAM.UPDATE', 'KV_b', { num_replicas: 5 });
  t.like(await update(depsOf()), { config: { num_replicas: 3 } });
  t.like(await update(depsOf({ ordered: true })), { error: { err_code: 10069 } });
});

test('max_age changes only while no key would keep the old one', async (t) => {
  for (const [ttlMs, maxAge] of [
    [1000, 0],
    [1000, 5e9],
    [5000, 1e9],
    [0, 1e9],
  ]) {
    const update = (keys: string[], config: object = { max_age: maxAge }) =>
      configureStream(depsOf({ ttlMs }, true, keys), 'STREAM.UPDATE', 'KV_b', { ...config });
    t.regex(JSON.stringify(await update(['a'])), /"error".*cannot change max_age.*kvctl bucket config b --ttl/);
    t.like(await update([]), { config: { max_age: maxAge } });
    t.like(await update(['a'], { max_age: Number(ttlMs) * 1e6, max_msg_size: 9 }), { config: { max_msg_size: 9 } });
  }
});

const errorOf = async (deps: JetStreamDeps, config: Record<string, unknown>): Promise<number | undefined> => {
  const response = await configureStream(deps, 'STREAM.CREATE', 'KV_b', config);
  return 'error' in response ? response.error.err_code : undefined;
};

test('a bucket that clients manage conflicts with every setting that a program can choose', async (t) => {
  const config = {
    description: 'd',
    metadata: { a: 'b' },
    max_bytes: 1000,
    max_msg_size: 10,
    storage: 'memory',
    compression: 's2',
    num_replicas: 3,
    discard: 'new',
  };
  const deps = depsOf({ ordered: true, ringTag: 2 });
  await configureStream(deps, 'STREAM.UPDATE', 'KV_b', config);
  const bucket = await deps.router.bucketNamed('b');
  const undeclared = {
    ...bucket,
    metadata: { ...bucket.metadata, [echoMetadataKey]: '[3,"memory","s2",0,0,0,0,0,"new",120000000000]' },
  };
  const sentBack = { ...config, allow_direct: true, metadata: { a: 'b', '_nats.level': '5', '_nats.ver': '2.15.1' } };
  t.is(await errorOf(depsOf(bucket), sentBack), undefined);
  for (const field of Object.keys(config)) {
    t.is(await errorOf(depsOf(bucket), { ...config, [field]: undefined }), 10058, field);
    t.is(await errorOf(depsOf(bucket, false), { ...config, [field]: undefined }), undefined, field);
    t.is(
      await errorOf(depsOf(undeclared), { ...config, [field]: undefined }),
      undefined,
      `${field} stored without the flag of a declaration`,
    );
  }
  const toFile = (settings: object) => configureStream(depsOf(settings), 'STREAM.UPDATE', 'KV_b', {});
  t.like(await toFile(bucket), { error: { err_code: 10052 } });
  t.like(await toFile(undeclared), { config: { storage: 'file' } });
});

test("an administrator's bucket conflicts only with settings that change what it stores", async (t) => {
  const deps = depsOf({ maxBytes: 1000, maxValueBytes: 10 });
  t.is(await errorOf(deps, { storage: 'memory', num_replicas: 3, placement: { cluster: 'east' } }), undefined);
  for (const config of [
    { max_msgs_per_subject: 2 },
    { max_msgs_per_subject: -1 },
    { max_age: 1e9 },
    { max_bytes: 1 },
    { max_msgs: 5 },
    { retention: 'interest' },
    { subjects: ['other.>'] },
    { discard_new_per_subject: true },
  ])
    t.is(await errorOf(deps, config), 10058, JSON.stringify(config));
});

test('the hidden settings of a sharded bucket are no labels, and outlast an update', async (t) => {
  const echo = encodeEchoedSettings({ storage: 'memory', deny_purge: true, allow_direct: true });
  const deps = depsOf({ metadata: { [echoMetadataKey]: echo } });
  t.is(await errorOf(deps, { description: 'd', metadata: { a: 'b' } }), undefined);
  const config = { storage: 'memory', compression: 's2', num_replicas: 5 };
  const updated = await configureStream(deps, 'STREAM.UPDATE', 'KV_b', config);
  t.like(updated, { config: { ...config, num_replicas: 3, deny_purge: true, allow_direct: true } });
});
