/**
 * Goal: a snapshot record discards the whole log, as the Raft core does; `release` is the way to keep later entries. If
 * a snapshot kept the entries after its own, every start would have to decide that again from the readable records.
 * With the record of that entry deleted or damaged, acknowledged entries would be lost, and silently after damage,
 * because a snapshot that replaces a log also heals it.
 */
import test from '#ava';
import { replicaId } from '../../../../src/base/index.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import {
  commitLog,
  entriesOf,
  flushTurns,
  openLog,
  shard,
  snapshotAt,
  textsOf,
} from '../../../support/storage/wal-calls.js';

const [one, two] = [shard(1), shard(2)];
const segmentBytes = 700;

/** A log of `one` whose first entries were rewritten in the second segment, and whose start was then discarded. */
async function rewrittenLog(forget: 'release' | 'appendSnapshot') {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes });
  wal.appendGroup(two, replicaId(1), snapshotAt(0, 0));
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a', 'b', 'c']));
  wal.appendEntries(two, entriesOf(1, ['x'.repeat(500)]));
  await commitLog(wal);
  wal.appendEntries(one, entriesOf(3, ['C', 'D', 'E'], 2));
  wal.appendEntries(two, entriesOf(2, ['x'.repeat(400)]));
  await commitLog(wal);
  wal[forget](one, snapshotAt(2, 1));
  wal.release(two, snapshotAt(2));
  await commitLog(wal);
  const early = MemoryDisk.fromImage(disk.image());
  for (let index = 3; index <= 8; index++) {
    wal.appendEntries(two, entriesOf(index, ['x'.repeat(400)]));
    wal.release(two, snapshotAt(index));
    await commitLog(wal);
    await flushTurns();
  }
  return { early, disk };
}

for (const [forget, kept] of [
  ['release', ['3:C', '4:D', '5:E']],
  ['appendSnapshot', []],
] as const) {
  test(`${forget}: what stays does not depend on segments that are gone`, async (t) => {
    const { early, disk } = await rewrittenLog(forget);
    t.true(disk.counts.removes > 0, 'the first segment went');
    disk.crash();
    for (const each of [early, disk]) {
      const { recoveredGroups, damage } = await openLog(each, { segmentBytes });
      t.is(damage, undefined);
      t.is(recoveredGroups.get(one)?.damage, undefined);
      t.deepEqual(textsOf(recoveredGroups.get(one)), kept);
    }
  });
}

test('damage in entries that a snapshot discards loses nothing after it', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a', 'held', 'after']));
  await commitLog(wal);
  disk.crash();
  const next = await openLog(disk);
  next.appendSnapshot(one, snapshotAt(2, 1));
  await commitLog(next);
  const undamaged = (await openLog(MemoryDisk.fromImage(disk.image()))).recoveredGroups.get(one);
  const [path, bytes] = [...disk.image()].find(([, each]) => each.includes('held')) as [string, Buffer];
  disk.flipBit(path, bytes.indexOf('held') * 8);
  disk.crash();
  const damaged = (await openLog(disk)).recoveredGroups.get(one);
  t.true(damaged?.damage !== undefined || textsOf(damaged).join() === textsOf(undamaged).join());
});

test('a snapshot discards the commit index of an earlier log of the same shard whose end was lost to damage', async (t) => {
  const disk = new MemoryDisk();
  let wal = await openLog(disk);
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['a', 'b', 'c', 'd', 'e', 'f']), 6);
  await commitLog(wal);
  wal.appendTombstone(one);
  wal.appendGroup(one, replicaId(2), snapshotAt(0, 0));
  wal.appendEntries(one, entriesOf(1, ['damaged']));
  await commitLog(wal);
  disk.crash();
  // Reopening starts a new segment. Nothing after the damage is read within the same segment.
  wal = await openLog(disk);
  wal.appendSnapshot(one, snapshotAt(2, 1));
  wal.appendEntries(one, entriesOf(3, ['kept']), 2);
  await commitLog(wal);
  const [path, bytes] = [...disk.image()].find(([, each]) => each.includes('damaged')) as [string, Buffer];
  disk.flipBit(path, bytes.indexOf('damaged') * 8);
  disk.crash();
  const found = (await openLog(disk)).recoveredGroups.get(one);
  t.is(found?.hardState.commitIndex, 2);
  t.is(found?.damage, undefined);
  t.deepEqual(textsOf(found), ['3:kept']);
});
