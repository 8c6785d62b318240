/**
 * Goal: a node at its memory limit refuses work that needs more, but never permanently. Method: a fake gauge, in
 * virtual time.
 */
import test from '#ava';
import { replicaId } from '../../../../../src/base/index.js';
import { MemoryGuard } from '../../../../../src/kvd/daemon/index.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { MemoryDisk } from '../../../../support/storage/memory-disk.js';
import { commitLog, entriesOf, openLog, shard, snapshotAt } from '../../../../support/storage/wal-calls.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const mebibyte = 1024 * 1024;
const large = [{ data: Buffer.alloc(600_000) }];
const small = [{ data: Buffer.alloc(100) }];
const idleLog = { writingSinceMs: undefined, backlogBytes: 0 };
const idleStore = { pendingWriteBytes: 0, cacheOverheadBytes: 0 };

function fixture() {
  const clock = new VirtualClock();
  const mebibytes = { resident: 100, alive: 50, garbage: 0 };
  const collections = { count: 0, youngCount: 0, durationMs: 0 };
  const gauge = {
    residentBytes: () => mebibytes.resident * mebibyte,
    allocatedBytes: () => (mebibytes.alive + mebibytes.garbage) * mebibyte,
    collectYoung: () => void collections.youngCount++,
    collectAll() {
      collections.count++;
      clock.skip(collections.durationMs);
      mebibytes.garbage = 0;
    },
  };
  const bound = { boundBytes: 256 * mebibyte, highWaterBytes: 200 * mebibyte, idleBytes: 90 * mebibyte };
  const limits = { maxInflightBytes: 1000, maxWalBacklogBytes: mebibyte, maxPendingWriteBytes: mebibyte };
  const guard = new MemoryGuard(
    { clock, logger: silentLogger, gauge },
    { ...bound, ...limits, cacheBytes: 32 * mebibyte, tableIndexBytes: 8 * mebibyte, writeBufferBytes: 12 * mebibyte },
  );
  guard.start();
  const set = (now: Partial<typeof mebibytes>): Promise<void> => {
    Object.assign(mebibytes, now);
    return clock.advance(25);
  };
  return { clock, guard, set, collections };
}

test('garbage is collected before anything is refused', async (t) => {
  const { guard, set, collections } = fixture();
  await set({ resident: 199, garbage: 100 });
  t.is(collections.count, 0);
  await set({ resident: 210 });
  t.is(collections.count, 1);
  t.is(guard.writeRefusalReason(10, 0), undefined);
});

test('writes are refused at the limit, and accepted again although the C library retains freed memory', async (t) => {
  const { clock, guard, set, collections } = fixture();
  await set({ resident: 210, alive: 150 });
  t.regex(guard.writeRefusalReason(10, 0) ?? '', /^nothing was written: the node is at its memory limit/);
  t.like(guard.counters, { memoryFull: 1, memoryRefusals: 1 });
  await clock.advance(3000);
  t.is(collections.count, 4, 'once a second while nothing changes');
  await set({ alive: 60 });
  t.is(guard.writeRefusalReason(10, 0), undefined);
});

test('resident memory that grows above the mark is collected, however little the node holds', async (t) => {
  const { clock, guard, set, collections } = fixture();
  await set({ resident: 215 });
  await clock.advance(3000);
  t.is(collections.count, 1, 'memory that a collection does not return is not collected again');
  await set({ resident: 201 });
  await set({ resident: 214 });
  t.is(collections.count, 1);
  await set({ resident: 215 });
  t.is(collections.count, 2, 'growth counts from the lowest size since the last collection');
  t.is(guard.writeRefusalReason(10, 0), undefined);
});

test('growth during the pause after a full collection gets minor ones, although no write arrives', async (t) => {
  const { clock, set, collections } = fixture();
  collections.durationMs = 100;
  await set({ resident: 205 });
  await clock.advance(collections.durationMs);
  await set({ resident: 218 });
  t.like(collections, { count: 1, youngCount: 0 });
  await set({ resident: 219 });
  t.like(collections, { count: 1, youngCount: 1 });
});

test('the slots and policies of a full cache do not keep writes out', async (t) => {
  const { guard, set } = fixture();
  const store = { pendingWriteBytes: 0, cacheOverheadBytes: 30 * mebibyte };
  guard.backlog = { engine: {}, wal: idleLog, store };
  await set({ resident: 210, alive: 120 });
  t.is(guard.writeRefusalReason(10, 0), undefined);
  await set({ alive: 121 });
  t.regex(guard.writeRefusalReason(10, 0) ?? '', /memory limit of/);
});

test('writes in flight are limited, but one alone always fits', (t) => {
  const { guard } = fixture();
  t.is(guard.writeRefusalReason(5000, 0), undefined);
  t.is(guard.writeRefusalReason(400, 600), undefined);
  t.regex(guard.writeRefusalReason(401, 600) ?? '', /in flight/);
});

test('near the limit replicas accept small appends, and occasionally a large one', async (t) => {
  const { clock, guard, set } = fixture();
  const taken = () => [large, large, small].map((entries) => guard.acceptsEntries(entries));
  await set({ resident: 210, alive: 150 });
  t.deepEqual(taken(), [true, true, true]);
  await set({ resident: 240 });
  t.deepEqual(taken(), [true, false, true]);
  await clock.advance(250);
  t.deepEqual(taken(), [true, false, true]);
});

test('entries do not pile up behind a slow log or a slow engine', (t) => {
  const { guard } = fixture();
  const backlog = {
    engine: {},
    wal: { writingSinceMs: 1 as number | undefined, backlogBytes: 0 },
    store: { pendingWriteBytes: 0, cacheOverheadBytes: 0 },
  };
  guard.backlog = backlog;
  const taken = () => [large, large, large].map((entries) => guard.acceptsEntries(entries));
  t.deepEqual(taken(), [true, true, false]);
  backlog.wal.writingSinceMs = 2;
  t.deepEqual(taken(), [true, true, false]);
  backlog.wal.writingSinceMs = undefined;
  t.deepEqual(taken(), [true, true, true]);
  backlog.store.pendingWriteBytes = 2 * mebibyte;
  t.deepEqual(taken(), [true, false, false]);
});

test('entries do not pile up while the log waits for its next segment', async (t) => {
  const { guard } = fixture();
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 65_536 });
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  guard.backlog = { engine: {}, wal, store: idleStore };
  disk.hold();
  const commits: Promise<void>[] = [];
  for (let offered = 0; offered < 20; offered++) {
    const entries = entriesOf(commits.length + 1, ['x'.repeat(600_000)]);
    if (!guard.acceptsEntries(entries)) continue;
    wal.appendEntries(shard(1), entries);
    commits.push(commitLog(wal));
  }
  t.is(wal.writingSinceMs, undefined);
  t.is(commits.length, 2);
  t.true(guard.acceptsEntries(small));
  disk.release();
  await Promise.all(commits);
  t.true(guard.acceptsEntries(large));
});

test('leaderless writes that wait for a slow log do not shut out the entries of a follower', (t) => {
  const { guard } = fixture();
  guard.backlog = { engine: {}, wal: { writingSinceMs: 1, backlogBytes: 2 * mebibyte }, store: idleStore };
  t.true(guard.acceptsEntries(large));
});

test('entries do not pile up before a state machine that waits for the disk', async (t) => {
  const { clock, guard } = fixture();
  const host = { unappliedBytes: 0 };
  guard.backlog = { engine: {}, wal: idleLog, store: idleStore, host };
  let acceptedCount = 0;
  for (; acceptedCount < 20 && guard.acceptsEntries(large); acceptedCount++) host.unappliedBytes += 600_000;
  t.is(acceptedCount, 4, 'the limit, what arrives between two checks, and the occasional large append');
  t.true(guard.acceptsEntries(small));
  host.unappliedBytes = 0;
  await clock.advance(25);
  t.true(guard.acceptsEntries(large));
});

test('leaderless updates do not pile up behind a slow disk, least of all while memory is full', async (t) => {
  const { guard, set } = fixture();
  const wal = { ...idleLog };
  guard.backlog = { engine: {}, wal, store: idleStore };
  const acceptsBehind = (logBytes: number, engineBytes: number): boolean => {
    wal.backlogBytes = logBytes;
    return guard.acceptsUpdate(100, engineBytes);
  };
  const taken = () => [acceptsBehind(0, 0), acceptsBehind(2 * mebibyte, 0), acceptsBehind(0, 2 * mebibyte)];
  t.deepEqual(taken(), [true, true, true]);
  t.deepEqual([acceptsBehind(4 * mebibyte, 0), acceptsBehind(0, 4 * mebibyte)], [false, false]);
  await set({ resident: 210, alive: 150 });
  t.deepEqual(taken(), [true, false, false]);
  t.like(guard.counters, { memoryDroppedAppends: 4 });
});

function withIndexes() {
  const { clock, guard, set } = fixture();
  const use = { writeBufferBytes: 0, blockCacheBytes: 0, tableIndexBytes: 0, retainedIndexBytes: 0 };
  const store = { pendingWriteBytes: 0, cacheOverheadBytes: 0 };
  guard.backlog = { wal: idleLog, store, engine: { memoryUse: () => use } };
  const setIndexes = (mebibytes: number): Promise<void> => {
    use.tableIndexBytes = mebibytes * mebibyte;
    return clock.advance(2000);
  };
  return { guard, set, setIndexes, use };
}

test("the value cache gives way to the engine's indexes, down to a quarter, and grows again", async (t) => {
  const { guard, setIndexes } = withIndexes();
  const parts: number[] = [];
  guard.onCacheFractionChange = () => parts.push(guard.cacheFraction);
  for (const mebibytes of [8, 23, 24, 100, 200, 0]) await setIndexes(mebibytes);
  t.deepEqual(parts, [0.5, 0.25, 1]);
});

test('indexes that fill the memory stop writes until they shrink', async (t) => {
  const { guard, set, setIndexes } = withIndexes();
  await setIndexes(60);
  t.is(guard.writeRefusalReason(10, 0), undefined);
  await set({ resident: 210 });
  t.regex(guard.writeRefusalReason(10, 0) ?? '', /memory limit of/);
  await setIndexes(40);
  t.is(guard.writeRefusalReason(10, 0), undefined);
});

test('the value cache gives way to write buffers that reads keep alive', async (t) => {
  const { guard, setIndexes, use } = withIndexes();
  use.writeBufferBytes = 28 * mebibyte;
  await setIndexes(0);
  t.is(guard.cacheFraction, 0.5);
});

test('the value cache gives way to the indexes of replaced files, and writes go on', async (t) => {
  const { guard, set, setIndexes, use } = withIndexes();
  use.retainedIndexBytes = 20 * mebibyte;
  await setIndexes(4);
  t.is(guard.cacheFraction, 0.5);
  use.retainedIndexBytes = 60 * mebibyte;
  await setIndexes(4);
  await set({ resident: 210 });
  t.is(guard.writeRefusalReason(10, 0), undefined);
});
