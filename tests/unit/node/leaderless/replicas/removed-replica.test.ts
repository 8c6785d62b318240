/**
 * Goal: a leaderless replica may leave its node between two ranges of a full sync. A lack of file descriptors is not damage.
 * Method: the steps of `SyncClient.syncRange`, on a real replica set whose log and engine are in memory.
 */
import { setImmediate } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { AssertionError, nodeId, seededRandom, systemClock } from '../../../../../src/base/index.js';
import { type CrdtObject, emptyObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { Journal } from '../../../../../src/node/leaderless/replicas/journal.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { ReplicaSet } from '../../../../../src/node/leaderless/replicas/replica-set.js';
import { isRefusal, ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { LeaderlessLayout } from '../../../../../src/node/leaderless/replicas/shard-layout.js';
import { noSharedBuckets } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import type { StoredReplica } from '../../../../../src/node/leaderless/replicas/stored-replica.js';
import type { UpdateBatch } from '../../../../../src/node/leaderless/replicas/update-batch.js';
import { LocalMap } from '../../../../../src/node/multiraft/index.js';
import { initHash, ringSize } from '../../../../../src/protocol/ring/index.js';
import { OperationKind } from '../../../../../src/protocol/wire/index.js';
import { LeaderlessStore } from '../../../../../src/storage/state-machine/index.js';
import { aClusterMap, aMapShard } from '../../../../support/builders/maps.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { MemoryDisk } from '../../../../support/storage/memory-disk.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { bucket, MemoryFiles, testShard, wholeRing } from '../../../../support/storage/store-fixture.js';
import { openLog } from '../../../../support/storage/wal-calls.js';

const keyOf = (name: string): ObjectKey => ({ bucketId: bucket, key: Buffer.from(name) });

/** A range of a full sync, from a peer that has written this key. */
function stretchWith(name: string): UpdateBatch {
  const objects = {
    find: () => emptyObject,
    put: (_: ObjectKey, object: CrdtObject) => object,
    shared: noSharedBuckets,
  };
  const peer = new ReplicaState(objects, { record: () => {}, clear: () => {} }, name.charCodeAt(0));
  const put = { kind: OperationKind.Put, field: '', value: Buffer.from(name), expiresAtMs: 0, maxBytes: 1000 };
  const written = peer.write(keyOf(name), 'siblings', { ...put, context: undefined }, 1000, 1_000_000);
  if (isRefusal(written)) throw new Error(written.message);
  return {
    shardId: testShard,
    seenDots: peer.clock.base,
    items: [{ key: keyOf(name), dots: [], object: written.object }],
  };
}

async function startNode(t: ExecutionContext, onFatal = (error: unknown): void => t.fail(String(error))) {
  await initHash();
  const [clock, engine, nodes] = [systemClock, memoryEngine(), [nodeId('n1')]];
  await engine.open();
  const options = { clock, cacheBytes: 100_000, files: new MemoryFiles(), onFailure: onFatal };
  const store = await LeaderlessStore.open(engine, options);
  store.setArcResolver(() => wholeRing);
  const wal = await openLog(new MemoryDisk());
  const journal = new Journal({ wal, store, clock, onFatal });
  const map = aClusterMap(nodes, [aMapShard({ id: testShard, arcStart: 0, arcEnd: ringSize }, nodes)]);
  const copies = new ReplicaSet({
    store,
    journal,
    clock,
    onFatal,
    random: seededRandom(1),
    logger: silentLogger,
    layout: new LeaderlessLayout(new LocalMap(map)),
    persistMap: async () => {},
    startsComplete: () => false,
    isReplica: () => false,
    shared: () => noSharedBuckets,
  });
  await copies.open();
  t.teardown(async () => {
    await new Promise<void>((resolve) => journal.afterDurable(resolve));
    await store.close();
    await wal.close();
  });
  const replica = (): Promise<StoredReplica> => new Promise((resolve) => copies.withReplica(testShard, resolve));
  return { copies, journal, replica, store };
}

async function sync(copy: StoredReplica, name: string): Promise<void> {
  await copy.lock();
  await copy.applySyncRange(stretchWith(name), []);
  copy.unlock();
}

const valuesOf = (copy: StoredReplica, name: string): Promise<readonly string[]> =>
  new Promise((resolve) =>
    copy.readObject(keyOf(name), ({ entries }) => resolve(entries.map(({ value }) => `${value}`))),
  );

test('a replica that has left writes nothing of a stretch, and the node goes on', async (t) => {
  const { copies, journal, replica } = await startNode(t);
  const left = await replica();
  await sync(left, 'before');
  t.deepEqual(await valuesOf(left, 'before'), ['before']);

  copies.remove(testShard);
  t.true(left.isRemoved);
  // The shard's next replica has the same log and the same keys in the engine.
  const next = await replica();
  const lastIndex = journal.lastIndex(testShard);
  await sync(left, 'late');
  t.is(journal.lastIndex(testShard), lastIndex);
  t.deepEqual(await valuesOf(next, 'late'), []);

  await sync(next, 'next');
  t.deepEqual(await valuesOf(next, 'next'), ['next']);
});

test('a replica does not leave in the middle of a stretch', async (t) => {
  const { copies, replica } = await startNode(t);
  const copy = await replica();
  const held = copy.lock();
  copies.remove(testShard);
  await held;
  copies.remove(testShard);
  await copy.applySyncRange(stretchWith('key'), []);
  copy.unlock();
  t.false(copy.isRemoved);
  t.deepEqual(await valuesOf(copy, 'key'), ['key']);
});

test('a replica that stays must be held for a stretch', async (t) => {
  const copy = await (await startNode(t)).replica();
  t.throws(() => copy.applySyncRange(stretchWith('key'), []), { instanceOf: AssertionError });
});

test('a read of old dots that hits the limit on open files ends the node, and is no damage', async (t) => {
  const failures: unknown[] = [];
  const { replica, store } = await startNode(t, (error) => void failures.push(error));
  const copy = await replica();
  const error = new Error('IO error: 000012.sst: Too many open files');
  store.replicaRecords.readEvents = () => Promise.reject(error);
  Object.defineProperty(copy.dotKeyMap, 'oldestEvictedChunkIndex', { value: 1 });
  copy.markDamaged = () => t.fail('the replica counts as damaged');
  copy.trimDots(() => false);
  await setImmediate();
  t.deepEqual(failures, [error]);
});
