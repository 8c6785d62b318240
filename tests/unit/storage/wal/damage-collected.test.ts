/**
 * Goal: records after damage stay readable when a crash interrupts the file-by-file removal of the damaged segments.
 * Method: a log with a flipped bit in the middle, whose groups were then recreated. Every state of the directory is
 * checked while old segments are removed from the front.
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

const one = shard(1);
const two = shard(2);
/** This group is never released, so it pins every segment. */
const keeper = shard(3);
const segmentBytes = 700;
const first = replicaId(1);
const second = replicaId(70_000);

/** The segments that hold batches. */
const segmentsOf = (disk: MemoryDisk): string[] =>
  [...disk.image()].flatMap(([path, bytes]) => (bytes.includes('BTCH') ? [path] : [])).sort();

/** Writes `before` batches, flips a bit in the middle segment, recreates both groups and writes `after` batches. */
async function rebuiltLog(before: number, after: number) {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes });
  wal.appendGroup(one, first, snapshotAt(0, 0));
  wal.appendGroup(two, first, snapshotAt(0, 0));
  wal.appendGroup(keeper, first, snapshotAt(0, 0));
  for (let index = 1; index <= before; index++) {
    // Releases write base records, so the old replicas are readable from any segment that has one.
    if (index % 3 === 0) for (const group of [one, two]) wal.release(group, snapshotAt(index - 1, 1));
    for (const group of [one, two]) wal.appendEntries(group, entriesOf(index, [`old ${index}`]));
    await commitLog(wal);
  }
  await flushTurns();
  disk.crash();
  const segments = segmentsOf(disk);
  const damaged = segments[Math.floor(segments.length / 2)] as string;
  disk.flipBit(damaged, 8 * 100);
  // Keep all segments for now.
  disk.failRemove = (path) => segments.includes(path);
  const again = await openLog(disk, { segmentBytes });
  for (const group of [one, two, keeper]) again.appendGroup(group, second, snapshotAt(0, 0));
  await commitLog(again);
  for (let index = 1; index <= after; index++) {
    for (const group of [one, two]) again.appendEntries(group, entriesOf(index, [`new ${index}`]));
    await commitLog(again);
  }
  await flushTurns();
  disk.crash();
  return { disk, damaged, old: segments };
}

test('a crash while damaged segments are removed one by one never resurrects the replicas they held', async (t) => {
  for (const after of [1, 3, 12]) {
    const { disk, damaged, old } = await rebuiltLog(20, after);
    t.true(old.indexOf(damaged) < old.length - 2, 'whole segments follow the damaged one');
    for (let gone = 0; gone <= old.length; gone++) {
      const image = new Map(disk.image());
      for (const path of old.slice(0, gone)) {
        if (path === damaged) image.set(`${path}.damaged`, image.get(path) as Buffer);
        image.delete(path);
      }
      // Start twice: what the first start does to the files must not affect the second.
      const left = MemoryDisk.fromImage(image);
      for (const start of ['first', 'second']) {
        const { recoveredGroups } = await openLog(left, { segmentBytes });
        for (const group of [one, two]) {
          const found = recoveredGroups.get(group);
          const state = `${after} batches after, ${gone} of ${old.length} gone, ${start} start`;
          t.is(found?.replicaId, second, state);
          t.is(found?.damage, undefined, state);
          t.is(textsOf(found).length, after, state);
        }
        left.crash();
      }
    }
  }
});
