/**
 * Goal: a bucket has the same settings through `ringraft/kv` and through the JetStream API, whichever created it. Its status
 * has true counts, and its watchers learn of a restore or a removal.
 * Method: both clients use one real node.
 */
import { join } from 'node:path';
import { jetstream } from '@nats-io/jetstream';
import * as theirs from '@nats-io/kv';
import { connect } from '@nats-io/transport-node';
import t from '#tap';
import * as ours from '../../../src/client/nats-kv/index.js';
import { Bucket, defaultBucketOpts, type KV, Kvm, type KvWatchOptions } from '../../../src/client/nats-kv/index.js';
import { readyCluster } from '../../support/cluster.js';
import { collect } from '../../support/collect.js';
import { warningWith } from '../../support/warnings.js';

const cluster = await readyCluster(t, {
  inProcess: true,
  nodes: 1,
  shards: 2,
  settings: { jetstreamDefault: true, jetstreamManagesBuckets: true },
});
const nats = await connect({ servers: cluster.nats.url });
t.teardown(() => nats.close());
// The client would refuse metadata and compression because of the version of nats-server, which only carries them here.
Reflect.get(nats, 'features').update('2.11.0');
const timeout = 60_000;
const apis = { own: new Kvm(nats), jetstream: new theirs.Kvm(jetstream(nats)) };
const kvm = apis.own;

const picked = (from: object, like: object): object =>
  Object.fromEntries(Object.keys(like).map((name) => [name, Reflect.get(from, name)]));

const plain = { history: 5, ttl: 3_600_000, maxValueSize: 1000, replicas: 1, description: 'd', metadata: { a: 'b' } };
const cases = {
  plain,
  memory: { ...plain, storage: 'memory', compression: true },
  quota: { ...plain, max_bytes: 2000 },
  markers: { ...plain, markerTTL: 90_000, compression: true },
} as const;

for (const [api, manager] of Object.entries(apis)) {
  t.test(`a bucket from the ${api} door reports its settings through both`, async (t) => {
    for (const [kind, settings] of Object.entries(cases)) {
      const name = `${api}-${kind}`;
      await manager.create(name, { ...settings, timeout });
      const expected = { storage: 'file', compression: false, max_bytes: -1, markerTTL: 0, ...settings };
      const own = await ((await kvm.open(name, { timeout })) as Bucket).status();
      const other = await (await apis.jetstream.open(name)).status();
      t.same(picked(own, expected), expected, name);
      const { metadata: _, ...withoutMetadata } = expected;
      t.same(picked(other, withoutMetadata), withoutMetadata, name);
      t.has(other.metadata, expected.metadata);
      t.same([own.placement, own.republish], [other.placement, other.republish]);
      const { config } = own.streamInfo;
      t.has({ compression: 'none', subject_delete_marker_ttl: 0, ...other.streamInfo.config }, config, name);
      t.ok(own.ordered, name);
    }
  });
}

t.test('a quota holds for the whole bucket, and a sharded one is available on request', async (t) => {
  const kv = await kvm.open('own-quota', { timeout });
  await kv.put('a', 'x'.repeat(900));
  await t.rejects(Promise.all([...'bcd'].map((key) => kv.put(key, 'x'.repeat(900)))));
  const sharded = await kvm.create('divided', { kind: 'sharded', max_bytes: 100_000, markerTTL: 5000, timeout });
  t.has(await sharded.status(), { ordered: false, max_bytes: 100_000, markerTTL: 0 });
  t.ok(await warningWith('bucket divided is not ordered, so it has no markers'));
});

t.test('settings that cannot be stored are named, and the others are kept', async (t) => {
  const metadata = { long: 'x'.repeat(1000) };
  const kv = await kvm.create('crowded', { metadata, storage: 'memory', markerTTL: 5000, timeout });
  t.has(await kv.status(), { metadata, storage: 'file', markerTTL: 5000 });
  t.ok(await warningWith('without its storage:'));
  await t.rejects(kvm.create('deep', { history: 65, storage: 'memory', timeout }), { message: /history/ });
  t.notOk(await warningWith('bucket deep'));
});

t.test('an existing bucket is opened unchanged, with a warning about the settings that differ', async (t) => {
  await kvm.create('own-memory', { ...cases.memory, timeout });
  await kvm.create('default', { ...defaultBucketOpts(), timeout });
  t.notOk(await warningWith('exists and keeps its settings'));
  const kv = await kvm.create('default', { history: 5, ttl: 0, max_bytes: 9000, mirror: { name: 'other' }, timeout });
  t.equal(
    await warningWith('bucket default already exists'),
    'bucket default already exists and keeps its settings: mirror is not supported; history is 1, not 5; max_bytes is -1, not 9000',
  );
  t.has(await kv.status(), { history: 1, max_bytes: -1 });

  await Promise.all([2, 3].map((history) => kvm.create('raced', { history, timeout })));
  t.match(await warningWith('bucket raced already exists'), /history is (2, not 3|3, not 2)$/);
});

t.test('the status of a sharded bucket counts its values and their bytes', async (t) => {
  const kv = await kvm.create('counted', { kind: 'sharded', timeout });
  t.has(await kv.status(), { values: 0, size: 0 });
  await Promise.all([...'abcdef'].map((key) => kv.put(key, '123456789')));
  await Promise.all([kv.delete('a'), kv.put('b', 'x'.repeat(99_999))]);
  const expected = { ordered: false, values: 5, size: 4 * 10 + 100_000 };
  t.has(await kv.status(), { ...expected, streamInfo: { state: { messages: 5, bytes: expected.size } } });
  const listed = (await kvm.list().next()).find(({ bucket }) => bucket === 'counted');
  t.has(listed, expected);
});

t.test('the exports and the members of a bucket are those of @nats-io/kv', async (t) => {
  const missing = Object.keys(theirs).filter(
    (name) => !(name in ours) && !['default', '__esModule', 'module.exports'].includes(name),
  );
  t.same(missing, []);
  for (const ordered of [false, true]) {
    const kv = (await Bucket.create(jetstream(nats), `purged-${ordered}`, {
      kind: ordered ? 'ordered' : 'sharded',
      history: 3,
      timeout,
    })) as Bucket;
    t.ok(kv instanceof Bucket);
    for (const key of ['x.a', 'x.a', 'x.b', 'y.a', 'y.b']) await kv.put(key, 'v');
    await t.rejects(kv.purgeBucket({ keep: 1 } as object), { message: /keep is not supported/ });
    t.same(await kv.purgeBucket({ filter: `$KV.${kv.bucket}.x.*` }), { success: true, purged: 3 });
    t.has(await kv.status(), { values: 2 });
    await kv.remove('y.a');
    t.same(await collect(kv.keys()), ['y.b']);
    await kv.purgeBucket();
    t.has(await kv.status(), { values: 0, size: 0 });
    await kv.close();
  }
});

/** Starts a watch. The result reads entries until each of the expected ones has come. */
async function watch(kv: KV, options: KvWatchOptions = {}): Promise<(...expected: string[]) => Promise<void>> {
  const entries = (await kv.watch(options))[Symbol.asyncIterator]();
  return async (...expected) => {
    for (const missing = new Set(expected); missing.size > 0;) {
      const { value } = await entries.next();
      missing.delete(`${value.operation} ${value.key} ${value.string()}`.trim());
    }
  };
}

for (const ordered of [false, true]) {
  const name = ordered ? 'restored-ordered' : 'restored-sharded';

  t.test(`${name}: watchers learn of a restore and of a removal`, async (t) => {
    const directory = join(cluster.directory, name);
    const backup = async (...args: string[]) => t.has(await cluster.kvctl(['backup', ...args]), { code: 0 });
    const kv = await kvm.create(name, { kind: ordered ? 'ordered' : 'sharded', timeout });
    await kv.put('a', 'saved');
    await backup('create', directory);
    const watchers = [await watch(kv), await watch(kv, { include: 'updates' })];
    await kv.put('a', 'lost');
    const last = await kv.put('b', 'lost');
    for (const read of watchers) await read('PUT a lost', 'PUT b lost');
    const restored = watchers.map((read) => read('PUT a saved', 'DEL b'));
    await backup('restore', directory, name, '--replace');
    await Promise.all(restored);
    t.ok(await warningWith('reports removals only for keys that it has delivered'));

    if (ordered) {
      const later = await kv.put('c', 'later');
      const firstAt = async (resumeFromRevision: number) => {
        for await (const entry of await kv.watch({ resumeFromRevision })) return entry.string();
        return undefined;
      };
      t.equal(await firstAt(last + 1), 'saved', 'a watch from before the restore starts over');
      await kv.put('d', 'last');
      t.equal(await firstAt(later + 1), 'last', 'a later one resumes');
    }

    const ends = watchers.map((read) => t.rejects(read('nothing'), { code: 10059 }));
    await kv.destroy();
    await Promise.all(ends);
  });
}
