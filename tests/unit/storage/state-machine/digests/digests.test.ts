/**
 * Goal: equal data have equal digests, whatever their history and whichever version wrote them, and silent corruption
 * in the engine is detected. Method: stores over the in-memory engine, which the test changes directly.
 */
import test from '#ava';
import { initHash, ringHash } from '../../../../../src/protocol/ring/index.js';
import { CommandKind } from '../../../../../src/protocol/wire/index.js';
import type { ShardDigest } from '../../../../../src/storage/state-machine/index.js';
import { dataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { writeChanges } from '../../../../support/storage/engine-calls.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import {
  bucket,
  type CommandSpec,
  type EntrySpec,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const puts = (...keys: readonly string[]): readonly CommandSpec[] =>
  keys.map((key) => ({ key, value: `value of ${key}` }));
const many = Array.from({ length: 300 }, (_, at) => `key-${at}`);
const storedKey = (key: string): Buffer => dataKey(bucket, ringHash(Buffer.from(key)), Buffer.from(key));

async function digestOf(store: StoreFixture): Promise<ShardDigest> {
  const index = store.nextIndex;
  await store.apply({ commands: [{ key: '', kind: CommandKind.Digest }] });
  for (;;) {
    const { newest, inProgressIndex } = store.store.digests.digestsOf(testShard);
    if (newest?.index === index) return newest;
    if (inProgressIndex === 0) throw new Error('there is no digest');
    await new Promise((resolve) => setImmediate(resolve));
  }
}

async function storeWith(...entries: readonly EntrySpec[]): Promise<StoreFixture> {
  const store = await StoreFixture.start();
  for (const entry of entries) await store.apply(entry);
  return store;
}

test('the digest is the same with and without checksums, and before and after a restart', async (t) => {
  const store = await storeWith({ commands: puts(...many) });
  const { tree, buckets } = await digestOf(store);
  await store.sync();
  await store.restart();
  t.deepEqual(store.store.digests.digestsOf(testShard), { newest: undefined, inProgressIndex: 0 });
  t.is((await digestOf(store)).tree.root, tree.root);
  const newer = await digestOf(await storeWith({ featureLevel: 5, commands: puts(...many) }));
  t.deepEqual(newer.tree.differences(tree), []);
  t.deepEqual(newer.buckets, buckets);
  const other = await digestOf(await storeWith({ commands: puts(...many) }, { commands: puts('key-7') }));
  t.is(other.tree.differences(tree).length, 1, 'the same value with another revision');
});

test('a missing or extra key in the engine changes the digest of its position and of its bucket', async (t) => {
  const store = await storeWith({ commands: [...puts(...many), { key: 'other', value: '1', bucketId: 2 }] });
  const before = await digestOf(store);
  const key = storedKey('key-9');
  await writeChanges(store.engine, [[key.toString('latin1'), undefined]]);
  const after = await digestOf(store);
  const [where, ...more] = after.tree.differences(before.tree);
  t.deepEqual(more, []);
  const ring = ringHash(Buffer.from('key-9'));
  t.true(where !== undefined && ring >= where.start && ring < where.end);
  const differing = [...before.buckets].filter(([id, hash]) => after.buckets.get(id) !== hash);
  t.deepEqual(
    differing.map(([id]) => id),
    [bucket],
  );
});

test('a dropped bucket is excluded, whether or not its data are deleted yet', async (t) => {
  const some = { commands: [...puts(...many), { key: 'other', value: '1', bucketId: 2 }] };
  const dropped = await storeWith(some, { commands: [{ key: '', bucketId: 2, drop: true }] });
  const { tree, buckets } = await digestOf(dropped);
  t.deepEqual([...buckets.keys()], [bucket]);
  t.is((await digestOf(dropped)).tree.root, tree.root);
  t.is((await digestOf(await storeWith({ commands: puts(...many) }))).tree.root, tree.root);
});

test('corrupt data are reported as damage, without a digest', async (t) => {
  const store = await storeWith({ featureLevel: 2, commands: puts(...many) });
  await store.sync();
  t.true(store.engine.flipBit(storedKey('key-9'), 80));
  await t.throwsAsync(digestOf(store), { message: 'there is no digest' });
  t.regex(store.store.damagedShards.reasonOf(testShard) ?? '', /checksum/);
  await t.throwsAsync(digestOf(store), { message: 'there is no digest' });
  t.deepEqual(store.failures, []);
});

test('a store can close while digests are being computed', async (t) => {
  const store = await storeWith({ commands: puts(...many) });
  await store.apply({ commands: [{ key: '', kind: CommandKind.Digest }] });
  await store.store.close();
  t.deepEqual(store.store.digests.digestsOf(testShard).newest, undefined);
  t.deepEqual(store.failures, []);
});

test('a digest gives way to scans, however long its slices take', async (t) => {
  await initHash();
  const digestMs = async (isScanned: boolean): Promise<number> => {
    const clock = new VirtualClock();
    const engine = memoryEngine((action) => clock.defer(action));
    const store = await clock.until(StoreFixture.start({ clock }, engine));
    await clock.until(store.apply({ featureLevel: 5, commands: puts(...many) }));
    // The digest checks each of its slices with a lookup, which takes 30 ms here.
    const getMany = store.engine.getMany.bind(store.engine);
    store.engine.getMany = (keys, callback) => {
      clock.skip(30);
      if (isScanned) void store.scan({ gte: Buffer.from('z') });
      getMany(keys, callback);
    };
    const startedMs = clock.nowMs();
    await clock.until(store.apply({ commands: [{ key: '', kind: CommandKind.Digest }] }));
    while (store.store.digests.digestsOf(testShard).inProgressIndex > 0) await clock.advance(10);
    return clock.nowMs() - startedMs;
  };
  const [idleMs, busyMs] = [await digestMs(false), await digestMs(true)];
  t.true(idleMs < 300, `${idleMs} ms`);
  t.true(busyMs >= 3 * 300, `${busyMs} ms`);
});
