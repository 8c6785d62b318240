import test from '#ava';
import { replicaId } from '../../../../src/base/index.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import {
  commitLog,
  entriesOf,
  flushTurns,
  openLog,
  segmentNames,
  shard,
  snapshotAt,
  textsOf,
} from '../../../support/storage/wal-calls.js';

const one = shard(1);
const two = shard(2);

test('pitfall 3: groups recover their vote, base and entries after each of several restarts', async (t) => {
  const disk = new MemoryDisk();
  let wal = await openLog(disk);
  wal.appendGroup(one, replicaId(11), snapshotAt(0, 0));
  wal.appendGroup(two, replicaId(12), snapshotAt(5, 2));
  wal.appendHardState(one, { currentTerm: 4, votedFor: replicaId(3), commitIndex: 0 });
  wal.appendEntries(one, entriesOf(1, ['a', 'b', '']));
  wal.appendEntries(two, entriesOf(6, ['x'], 3));
  await commitLog(wal);
  for (let restart = 0; restart < 4; restart++) {
    disk.crash();
    wal = await openLog(disk);
    const first = wal.recoveredGroups.get(one);
    t.deepEqual(first?.hardState, { currentTerm: 4, votedFor: replicaId(3), commitIndex: 0 });
    t.is(first?.replicaId, replicaId(11));
    t.deepEqual(textsOf(first), ['1:a', '2:b', '3:']);
    t.is(first?.damage, undefined);
    const second = wal.recoveredGroups.get(two);
    t.deepEqual(second?.snapshot, snapshotAt(5, 2));
    t.deepEqual(textsOf(second), ['6:x']);
    t.is(second?.damage, undefined);
  }
});

test('a commit index written only with entries is recovered, and a later hard state or release keeps it', async (t) => {
  const disk = new MemoryDisk();
  let wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendHardState(one, { currentTerm: 2, votedFor: replicaId(3), commitIndex: 0 });
  wal.appendEntries(one, entriesOf(1, ['a', 'b', 'c', 'd']), 2);
  // No new commit index, and a stale hard state: the index never falls.
  wal.appendEntries(one, entriesOf(5, ['e']));
  wal.appendHardState(one, { currentTerm: 4, votedFor: replicaId(1), commitIndex: 1 });
  await commitLog(wal);
  disk.crash();
  wal = await openLog(disk);
  t.deepEqual(wal.recoveredGroups.get(one)?.hardState, { currentTerm: 4, votedFor: replicaId(1), commitIndex: 2 });
  wal.appendEntries(one, entriesOf(6, ['f']), 5);
  wal.release(one, snapshotAt(3));
  await commitLog(wal);
  disk.crash();
  wal = await openLog(disk);
  t.deepEqual(wal.recoveredGroups.get(one)?.hardState, { currentTerm: 4, votedFor: replicaId(1), commitIndex: 5 });
  t.throws(() => wal.appendEntries(one, entriesOf(7, ['g']), 8), { message: /in the log/ });
});

test('rewriting a suffix truncates what was after it, also across a restart', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a', 'b', 'c', 'd']));
  await commitLog(wal);
  wal.appendEntries(one, entriesOf(2, ['B'], 2));
  await commitLog(wal);
  disk.crash();
  const again = await openLog(disk);
  t.deepEqual(textsOf(again.recoveredGroups.get(one)), ['1:a', '2:B']);
  again.appendEntries(one, entriesOf(1, ['A'], 3));
  await commitLog(again);
  disk.crash();
  t.deepEqual(textsOf((await openLog(disk)).recoveredGroups.get(one)), ['1:A']);
});

test('a snapshot discards the whole log, whether or not the log held its entry', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  for (const id of [one, two]) {
    wal.appendGroup(id, replicaId(1), snapshotAt(0, 0));
    wal.appendEntries(id, entriesOf(1, ['a', 'b', 'c']));
  }
  wal.appendSnapshot(one, snapshotAt(2, 1));
  wal.appendSnapshot(two, snapshotAt(2, 7));
  await commitLog(wal);
  disk.crash();
  const { recoveredGroups } = await openLog(disk);
  t.deepEqual(textsOf(recoveredGroups.get(one)), []);
  t.deepEqual(recoveredGroups.get(one)?.snapshot, snapshotAt(2, 1));
  t.deepEqual(textsOf(recoveredGroups.get(two)), []);
  t.deepEqual(recoveredGroups.get(two)?.snapshot, snapshotAt(2, 7));
});

test('a tombstone removes a group, and its shard may be recreated', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a']));
  wal.appendHardState(one, { currentTerm: 9, votedFor: replicaId(2), commitIndex: 1 });
  wal.appendTombstone(one);
  wal.appendGroup(two, replicaId(1), snapshotAt(0, 0));
  wal.appendTombstone(two);
  wal.appendGroup(two, replicaId(2), snapshotAt(0, 0));
  await commitLog(wal);
  disk.crash();
  const { recoveredGroups } = await openLog(disk);
  t.false(recoveredGroups.has(one));
  t.is(recoveredGroups.get(two)?.replicaId, replicaId(2));
  t.deepEqual(recoveredGroups.get(two)?.hardState, { currentTerm: 0, votedFor: replicaId(0), commitIndex: 0 });
});

test('a full segment rolls; a batch larger than a segment gets one of its own', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 1000 });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  const texts: string[] = [];
  for (let index = 1; index <= 30; index++) {
    const text = String(index).repeat(index === 20 ? 4000 : 60);
    wal.appendEntries(one, entriesOf(index, [text]));
    await commitLog(wal);
    texts.push(`${index}:${text}`);
  }
  t.true(wal.statistics.segments > 4);
  disk.crash();
  const group = (await openLog(disk, { segmentBytes: 1000 })).recoveredGroups.get(one);
  t.deepEqual(textsOf(group), texts);
  t.is(group?.damage, undefined);
});

test('a batch that grows while its segment is allocated is written, although appends keep coming', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 1000 });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  const create = disk.create.bind(disk);
  let index = 0;
  const append = (bytes: number): void => wal.appendEntries(one, entriesOf(++index, ['x'.repeat(bytes)]));
  disk.create = async (path, sizeBytes) => {
    const file = await create(path, sizeBytes);
    // The larger the file, the longer it took.
    if (index < 100) append(Math.ceil(sizeBytes / 4));
    return file;
  };
  append(4000);
  await commitLog(wal);
  t.true(index < 10, `${index} times something came meanwhile`);
});

test('released segments are removed from the front, and needed ones stay', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 1000 });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendGroup(two, replicaId(2), snapshotAt(0, 0));
  wal.appendHardState(two, { currentTerm: 3, votedFor: replicaId(2), commitIndex: 0 });
  const write = async (index: number): Promise<void> => {
    wal.appendEntries(one, entriesOf(index, ['x'.repeat(100)]));
    await commitLog(wal);
  };
  for (let index = 1; index <= 40; index++) await write(index);
  wal.release(one, snapshotAt(38));
  t.true(wal.pinnedSegmentCount(one) <= 1);
  for (let index = 41; index <= 60; index++) await write(index);
  await flushTurns();
  t.is((await segmentNames(disk))[0], 1, 'the quiet group pins the first segment');
  t.true(wal.pinnedSegmentCount(two) > 3);
  wal.release(two, snapshotAt(0, 0));
  for (let index = 61; index <= 80; index++) await write(index);
  await flushTurns();
  const names = await segmentNames(disk);
  t.true((names[0] as number) > 3, `still there: ${names}`);
  t.deepEqual(
    names,
    names.map((_, at) => (names[0] as number) + at),
  );
  disk.crash();
  const { recoveredGroups } = await openLog(disk, { segmentBytes: 1000 });
  t.is(recoveredGroups.get(one)?.damage, undefined);
  t.deepEqual(
    recoveredGroups.get(one)?.entries.map(({ index }) => index),
    Array.from({ length: 42 }, (_, at) => 39 + at),
  );
  t.deepEqual(recoveredGroups.get(two)?.hardState, { currentTerm: 3, votedFor: replicaId(2), commitIndex: 0 });
  t.is(recoveredGroups.get(two)?.damage, undefined);
});

test('pitfall 3: a segment is deleted only after the records that replace it are durable', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 600 });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendHardState(one, { currentTerm: 7, votedFor: replicaId(2), commitIndex: 0 });
  wal.appendEntries(one, entriesOf(1, ['x'.repeat(300)]));
  await commitLog(wal);
  await flushTurns();
  // This replaces everything in the first segment, and does not fit into it.
  wal.appendEntries(one, entriesOf(2, ['y'.repeat(220)]));
  wal.release(one, snapshotAt(1));
  await commitLog(wal);
  // Once a segment is more than half full, the next one is preallocated; the log then rolls into it at once.
  wal.appendHardState(one, { currentTerm: 7, votedFor: replicaId(2), commitIndex: 1 });
  await commitLog(wal);
  await flushTurns();
  t.true((await segmentNames(disk)).length >= 2, 'the next segment is there');
  const large = entriesOf(3, ['z'.repeat(300)]);
  wal.release(one, snapshotAt(2));
  wal.appendHardState(one, { currentTerm: 8, votedFor: replicaId(1), commitIndex: 2 });
  wal.appendEntries(one, large);
  await flushTurns();
  // The removal of a segment may be durable long before a write that was issued at the same time.
  disk.hold('writes');
  wal.commit(() => t.fail('not durable before the crash'));
  await flushTurns(50);
  disk.crash();
  const group = (await openLog(disk, { segmentBytes: 600 })).recoveredGroups.get(one);
  t.is(group?.damage, undefined);
  t.deepEqual(group?.hardState, { currentTerm: 7, votedFor: replicaId(2), commitIndex: 1 });
  t.is(group?.entries[group.entries.length - 1]?.index, 2);
});

test('entries that stay after a release keep their segment', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 600 });
  wal.appendGroup(two, replicaId(2), snapshotAt(0, 0));
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a', 'b', 'c', 'd']));
  await commitLog(wal);
  for (let index = 1; index <= 20; index++) {
    if (index === 5) wal.release(one, snapshotAt(2, 1));
    wal.appendEntries(two, entriesOf(index, ['x'.repeat(200)]));
    await commitLog(wal);
    wal.release(two, snapshotAt(index - 1));
  }
  await flushTurns();
  disk.crash();
  const group = (await openLog(disk, { segmentBytes: 600 })).recoveredGroups.get(one);
  t.is(group?.damage, undefined);
  t.deepEqual(textsOf(group), ['3:c', '4:d']);
});

test('a removal that fails leaves no gap between segments', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes: 600 });
  disk.failRemove = (path) => path.endsWith('2.log');
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  for (let index = 1; index <= 30; index++) {
    wal.appendEntries(one, entriesOf(index, ['x'.repeat(200)]));
    await commitLog(wal);
    wal.release(one, snapshotAt(index - 1));
  }
  await commitLog(wal);
  await flushTurns();
  const names = await segmentNames(disk);
  t.is(names[0], 2);
  disk.crash();
  disk.failRemove = undefined;
  const group = (await openLog(disk, { segmentBytes: 600 })).recoveredGroups.get(one);
  t.is(group?.damage, undefined);
  t.is(group?.snapshot.index, 29);
});

test('a torn first write of a segment leaves no gap, however often it happens', async (t) => {
  const disk = new MemoryDisk();
  let wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a']));
  await commitLog(wal);
  let last = 1;
  for (let crash = 0; crash < 4; crash++) {
    disk.crash();
    wal = await openLog(disk);
    disk.hold();
    wal.appendEntries(one, entriesOf(last + 1, ['never']));
    wal.commit(() => t.fail('never durable'));
    disk.crash(30);
    wal = await openLog(disk);
    t.is(wal.recoveredGroups.get(one)?.damage, undefined);
    t.is(wal.recoveredGroups.get(one)?.entries.length, last);
    wal.appendEntries(one, entriesOf(++last, ['b']));
    await commitLog(wal);
  }
  disk.crash();
  const group = (await openLog(disk)).recoveredGroups.get(one);
  t.is(group?.damage, undefined);
  t.is(group?.entries.length, last);
});

test('a release below an earlier one changes nothing: the log has no gap at the next start (simulation, seed 2390)', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(shard(1), replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(shard(1), entriesOf(1, ['a', 'b', 'c', 'd']));
  await commitLog(wal);
  wal.release(shard(1), snapshotAt(3));
  await commitLog(wal);
  wal.release(shard(1), snapshotAt(1));
  await commitLog(wal);
  disk.crash();
  const recovered = (await openLog(disk)).recoveredGroups.get(shard(1));
  t.is(recovered?.damage, undefined);
  t.is(recovered?.snapshot.index, 3);
  t.deepEqual(textsOf(recovered), ['4:d']);
});
