/**
 * Goal: a split does not wait for parked sessions, and its child knows them all the same, as they were at the split.
 * Method: the in-memory engine, whose iterators over parked sessions are held until the test releases them.
 */
import test, { type ExecutionContext } from '#ava';
import { newestFeatureLevel, type ShardId, shardId } from '../../../../../src/base/index.js';
import { ringHash } from '../../../../../src/protocol/ring/index.js';
import { CommandKind, encodeSplitRecord } from '../../../../../src/protocol/wire/index.js';
import type { Outcome } from '../../../../../src/storage/state-machine/index.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { type EntrySpec, entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const featureLevel = newestFeatureLevel;
const idleMs = 100_000;
const [child, grandchild] = [shardId(2), shardId(3)];
const clients = Array.from({ length: 20 }, (_, i) => i + 1);
const isOfKind = (key: Buffer, kind: SystemKind): boolean => key[0] === 0x73 && key[3] === kind;
const isParked = (key: Buffer): boolean => isOfKind(key, SystemKind.ParkedSession);

/** The key is in the highest part of the ring, which every split gives to its child. */
const write = (client: number, sequence = 1): EntrySpec => ({
  featureLevel,
  client: String(client).padStart(8, '0'),
  ackedBelow: sequence,
  commands: [{ kind: CommandKind.Increment, key: 'n', value: '1', sequence }],
});

class Scene {
  private heldReads: (() => void)[] | undefined = [];

  private constructor(readonly fixture: StoreFixture) {
    const { engine } = fixture;
    const { iterate } = engine;
    engine.iterate = (range) => {
      const iterator = iterate(range);
      const next = iterator.next.bind(iterator);
      // Only a copy reads ahead.
      if (isParked(range.gte) && range.readAheadBytes !== undefined)
        iterator.next = (...args) => (this.heldReads ? void this.heldReads.push(() => next(...args)) : next(...args));
      return iterator;
    };
  }

  /** Every client has written once, and the shard is split. */
  static async start(beforeSplit?: (fixture: StoreFixture) => void): Promise<Scene> {
    const fixture = await StoreFixture.start({ sessions: { maxSessions: 1, maxOutcomes: 10, idleMs } });
    if (ringHash(Buffer.from('n')) < 1000) throw new Error('the key must be above the splits');
    for (const client of clients) await fixture.apply(write(client));
    await fixture.sync();
    beforeSplit?.(fixture);
    const scene = new Scene(fixture);
    await scene.split(testShard, child);
    await until('the copy reads', () => scene.heldReads?.length === 1);
    return scene;
  }

  release(): void {
    const reads = this.heldReads ?? [];
    this.heldReads = undefined;
    for (const read of reads) read();
  }

  /** The copies of the old store never continue. */
  async crash(): Promise<void> {
    this.heldReads &&= [];
    this.fixture.engine.crash();
    await this.fixture.restart();
  }

  apply(id: ShardId, spec: EntrySpec): Promise<Outcome | undefined> {
    const { store } = this.fixture;
    const entry = entryAt(store.positionOf(id).appliedIndex + 1, spec);
    return new Promise((resolve) => store.apply(id, [entry], ([applied]) => resolve(applied?.outcomes[0])));
  }

  split(id: ShardId, into: ShardId): Promise<unknown> {
    const value = encodeSplitRecord({ at: into, into }).toString('latin1');
    return this.apply(id, { featureLevel, commands: [{ kind: CommandKind.Split, bucketId: 0, key: '', value }] });
  }

  async checkRetries(t: ExecutionContext, id: ShardId): Promise<void> {
    const numbers: unknown[] = [];
    for (const client of clients) numbers.push((await this.apply(id, write(client)))?.number);
    t.deepEqual(numbers, clients);
    t.deepEqual(this.fixture.failures, []);
  }

  untilCopied(): Promise<unknown> {
    const { engine } = this.fixture;
    return until('no copy is left', () => !engine.dump().some(([key]) => isOfKind(key, SystemKind.SessionCopy)));
  }
}

test('parent and child serve before a parked session is copied, and the child sees none of the parent’s later writes', async (t) => {
  const scene = await Scene.start();
  for (const client of [...clients, 98, 99]) await scene.apply(testShard, write(client, 5));
  await scene.fixture.sync();
  await scene.checkRetries(t, child);
  t.is((await scene.apply(child, write(98)))?.number, clients.length + 1);
});

test('the copy does not undo what the child has written meanwhile', async (t) => {
  const scene = await Scene.start();
  for (const client of [1, 2]) await scene.apply(child, write(client, 2));
  await scene.fixture.sync();
  scene.release();
  await scene.untilCopied();
  t.is((await scene.apply(child, write(1, 2)))?.number, clients.length + 1);
});

test('a child is split before its own copy is complete', async (t) => {
  const scene = await Scene.start();
  for (const client of [1, 2]) await scene.apply(child, write(client));
  await scene.split(child, grandchild);
  await scene.checkRetries(t, grandchild);
});

test('after a crash the child still knows the sessions', async (t) => {
  const scene = await Scene.start();
  await scene.crash();
  await scene.fixture.store.openShard(child);
  await scene.checkRetries(t, child);
});

test('the removal of an ancestor waits for the copies, even of shards that are not open', async (t) => {
  const scene = await Scene.start();
  await scene.split(child, grandchild);
  await scene.crash();
  const { store } = scene.fixture;
  const removed = store.removeShard(testShard);
  await until('the removal waits', () => store['inheritedSessions'].copyTo(grandchild)?.isAwaited === true);
  scene.release();
  await removed;
  await store.removeShard(child);
  await store.openShard(grandchild);
  await scene.checkRetries(t, grandchild);
});

test('the parent does not delete expired sessions that the child still needs', async (t) => {
  const scene = await Scene.start();
  const { store, engine } = scene.fixture;
  for (let timeMs = 10_000; timeMs <= 2 * idleMs; timeMs += 10_000)
    await scene.apply(testShard, { featureLevel, timeMs, commands: [] });
  await until('the cleaner waits', () => store['inheritedSessions'].copyTo(child)?.isAwaited === true);
  scene.release();
  await until(
    'the parent has deleted its sessions',
    () => !engine.dump().some(([key]) => isParked(key) && key.readUInt16BE(1) === testShard),
  );
  await scene.checkRetries(t, child);
});

test('a snapshot of the child has all sessions', async (t) => {
  const scene = await Scene.start();
  const { fixture } = scene;
  const staged = fixture.stageSnapshot(fixture.files, 1000, child);
  await scene.apply(testShard, write(1));
  await fixture.sync();
  scene.release();
  const { path, metadata } = await staged;
  await fixture.store.installSnapshot(child, path, metadata);
  await scene.checkRetries(t, child);
});

test('a child whose sessions cannot be copied is damaged, also after a restart, until it is replaced', async (t) => {
  const scene = await Scene.start(({ engine }) => {
    engine.flipBit(engine.dump().find(([key]) => isParked(key))?.[0] as Buffer, 3);
  });
  const { fixture } = scene;
  scene.release();
  await scene.untilCopied();
  t.truthy(fixture.store.damagedShards.reasonOf(child));
  await t.throwsAsync(fixture.store.createSnapshot(child), { code: 'CORRUPT' });
  await fixture.store.clearShard(testShard);
  void scene.apply(child, write(5));
  await until('the child halts', () => fixture.store.isApplyHalted(child));
  await scene.crash();
  t.true((await fixture.store.openShard(child)).needsSnapshot);
  await fixture.store.clearShard(child);
  t.false(fixture.engine.dump().some(([key]) => isOfKind(key, SystemKind.SessionsIncomplete)));
});

test('a crash while a child without its sessions is cleared does not make it whole', async (t) => {
  const scene = await Scene.start(({ engine }) => {
    engine.flipBit(engine.dump().find(([key]) => isParked(key))?.[0] as Buffer, 3);
  });
  const { engine, store } = scene.fixture;
  scene.release();
  await scene.untilCopied();
  const has = (kind: SystemKind): boolean => engine.dump().some(([key]) => key.equals(systemKey(child, kind)));
  const { batch } = engine;
  engine.batch = () => {
    t.true(has(SystemKind.SessionsIncomplete) || !has(SystemKind.Position));
    return batch();
  };
  await store.clearShard(child);
});
