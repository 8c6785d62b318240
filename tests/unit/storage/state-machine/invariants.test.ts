/**
 * Goal: a bug that breaks an invariant of the state machine stops the node before it reaches the disk.
 * Method: each test does to a component what no correct caller does.
 */
import test from '#ava';
import {
  AssertionError,
  emptyBytes,
  newestFeatureLevel,
  orderedPrefix,
  systemClock,
} from '../../../../src/base/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { Branch, type CommandKind } from '../../../../src/protocol/wire/index.js';
import { BackgroundTasks } from '../../../../src/storage/state-machine/background-tasks.js';
import { EntryDeduplicator } from '../../../../src/storage/state-machine/commands/entry-deduplicator.js';
import { LeaseTable } from '../../../../src/storage/state-machine/leases/lease-table.js';
import { TransactionTable } from '../../../../src/storage/state-machine/shards/transaction-table.js';
import { bucket, command, StoreFixture, testShard } from '../../../support/storage/store-fixture.js';

const failing = (message: RegExp) => ({ instanceOf: AssertionError, message });
const name = { bucketId: bucket, key: Buffer.from('a') };
const unknownKind = 99 as CommandKind;

/** The store's timers never fire, so that only the test starts a write. */
function startStore(): Promise<StoreFixture> {
  const clock = { ...systemClock, after: () => ({ cancel: () => {} }) };
  return StoreFixture.start({ clock });
}

test('an entry that failed halfway is never written', async (t) => {
  const fixture = await startStore();
  const commands = [
    { key: 'a', value: '1' },
    { key: 'b', kind: unknownKind },
  ];
  await t.throwsAsync(fixture.apply({ commands }), failing(/unexpected kind of command: 99/));
  await t.throwsAsync(fixture.sync(), failing(/part of a log entry/));
  t.deepEqual(fixture.dump(), []);
});

test('a command of a newer version stops the node at its feature level', async (t) => {
  const fixture = await startStore();
  const entry = { featureLevel: newestFeatureLevel + 1, commands: [{ key: 'a', kind: unknownKind }] };
  await t.throwsAsync(fixture.apply(entry), failing(/requires feature level/));
  await t.notThrowsAsync(fixture.sync());
});

test('an ordered bucket that is ahead of its shard is never written', async (t) => {
  const fixture = await startStore();
  const key = `${orderedPrefix(1).toString('latin1')}a`;
  await fixture.apply({ featureLevel: newestFeatureLevel, commands: [{ key, value: '1' }] });
  Reflect.get(fixture.store, 'shards').get(testShard).revision = 0;
  await t.throwsAsync(fixture.sync(), failing(/must not exceed that of its shard/));
});

test('the data of a live bucket is never deleted', async (t) => {
  const fixture = await startStore();
  await fixture.apply({ commands: [{ key: 'a', value: '1' }] });
  const cleaner = Reflect.get(fixture.store, 'shardCleaner');
  cleaner.removeBucket(Reflect.get(fixture.store, 'shards').get(testShard), bucket);
  await cleaner.runPromise;
  t.regex(String(fixture.failures), /only the data of a dropped bucket/);
  t.is(await fixture.readText('a'), '1');
});

test('an applied position is never written without its values', async (t) => {
  const fixture = await startStore();
  await fixture.apply({ commands: [{ key: 'a', value: '1' }] });
  Reflect.get(fixture.store, 'values').write = (_dirtySet: unknown, count: number) => count;
  await t.throwsAsync(fixture.sync(), failing(/all changes of its shards/));
  t.deepEqual(fixture.dump(), []);
});

test('a locked key goes to no other attempt, and an aborted attempt does not commit', (t) => {
  const table = new TransactionTable();
  const [attempt, otherAttempt] = [Buffer.from('1'), Buffer.from('2')];
  const lock = { attempt, home: name, sinceMs: 0, thenPlan: null, elsePlan: null };
  table.lock(name, lock);
  t.throws(() => table.lock(name, { ...lock, attempt: otherAttempt }), failing(/only one attempt/));
  table.markAborted(attempt, { key: emptyBytes, abortedAtMs: 0 });
  const decision = { attempt, branch: Branch.Then, atMs: 0, keys: [], home: name };
  t.throws(() => table.decide(decision), failing(/never commit/));
});

test('a live lease keeps its name, a key has one lease, and an ended lease takes no key', async (t) => {
  await initHash();
  const table = new LeaseTable(testShard);
  const records = { put: () => {}, delete: () => {} };
  const grant = { bucketId: bucket, name: name.key, revision: 1, ttlMs: 1000, isUnmigrated: false };
  table.grant(records, grant);
  t.throws(() => table.grant(records, { ...grant, revision: 2 }), failing(/granted again/));
  const lease = { ...grant, isEnded: false, keys: new Set<never>() };
  table.attach(records, lease, { ...name, revision: 2, isUnmigrated: false });
  t.throws(
    () => table.attach(records, lease, { ...name, revision: 3, isUnmigrated: false }),
    failing(/at most one lease/),
  );
  table.end(records, lease);
  const otherKey = { bucketId: bucket, key: Buffer.from('b'), revision: 3, isUnmigrated: false };
  t.throws(() => table.attach(records, lease, otherKey), failing(/ended lease/));
});

test("a shard's revision does not fall", async (t) => {
  const fixture = await startStore();
  await fixture.apply({ commands: [{ key: 'a', value: '1' }] });
  fixture.store['writer'].shardedWriter.put = (shard) => --shard.revision;
  await t.throwsAsync(fixture.apply({ commands: [{ key: 'a', value: '2' }] }), failing(/must not decrease/));
});

test('a dropped bucket gets no value', async (t) => {
  const fixture = await startStore();
  await fixture.apply({ featureLevel: newestFeatureLevel, commands: [{ key: '', drop: true }] });
  const shard = fixture.store['requireShard'](testShard);
  t.throws(() => fixture.store['writer'].shardedWriter.put(shard, name, 0, emptyBytes), failing(/no new value/));
});

test('a command that a session remembers or has acknowledged is not executed again', async (t) => {
  const fixture = await startStore();
  const client = 'client-1';
  await fixture.apply({ client, ackedBelow: 2, commands: [{ key: 'a', value: '1', sequence: 2 }] });
  const shard = fixture.store['requireShard'](testShard);
  const callers = [{ clientId: client, ackedBelow: 2 }];
  const deduplicator = new EntryDeduplicator(shard, callers, 2, new Map(), () => shard.pendingWrites as never);
  for (const sequence of [1, 2]) {
    const repeated = command({ key: 'a', value: '1', sequence });
    deduplicator.recallOutcome(repeated);
    const outcome = { code: 0, revision: 2, found: true };
    t.throws(() => deduplicator.rememberOutcome(repeated, outcome), failing(/must not be executed/));
  }
});

test('a preloaded snapshot is not committed over an applied entry', async (t) => {
  const [source, target] = [await StoreFixture.start(), await StoreFixture.start()];
  await source.apply({ commands: [{ key: 'a', value: '1' }] });
  const { path, metadata } = await source.stageSnapshot(source.files);
  const preload = target.store.stateReplacer.preload(testShard);
  const pacer = { pace: async () => {} } as never;
  await preload?.add(source.files.staged.get(path) as Buffer, pacer);
  target.store['requireShard'](testShard).appliedIndex = 1;
  await t.throwsAsync(async () => preload?.commit(metadata, pacer), failing(/while a snapshot is preloaded/));
});

test('background tasks stop newest first, and all of them although one fails', async (t) => {
  const tasks = new BackgroundTasks();
  const stopped: string[] = [];
  tasks.add({ stop: () => void stopped.push('oldest') });
  tasks.add({ stop: () => Promise.reject(new Error('the disk is full')) });
  tasks.add({ stop: () => void stopped.push('newest') });
  await t.throwsAsync(tasks.stop(), { message: 'the disk is full' });
  t.deepEqual(stopped, ['newest', 'oldest']);
});
