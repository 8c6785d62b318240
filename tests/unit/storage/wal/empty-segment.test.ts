/**
 * Goal: an empty segment is not taken for a gap. If the first write after a start is too large for the fresh segment,
 * that segment stays empty and the write goes to the next one. A later start must not delete the empty one as if it
 * were preallocated, or the node refuses to start ("segments of the log are missing").
 */
import test from '#ava';
import { replicaId } from '../../../../src/base/index.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import {
  commitLog,
  entriesOf,
  openLog,
  segmentNames,
  shard,
  snapshotAt,
  textsOf,
} from '../../../support/storage/wal-calls.js';

const one = shard(1);
const segmentBytes = 1000;
const large = 'x'.repeat(2 * segmentBytes);

test('a fresh segment left empty by a first write too large for it is no gap, start after start', async (t) => {
  const disk = new MemoryDisk();
  let wal = await openLog(disk, { segmentBytes });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  const texts: string[] = [];
  for (let start = 1; start <= 4; start++) {
    disk.crash();
    wal = await openLog(disk, { segmentBytes });
    t.is(wal.damage, undefined);
    t.is(wal.recoveredGroups.get(one)?.damage, undefined);
    t.deepEqual(textsOf(wal.recoveredGroups.get(one)), texts);
    if (start === 3) continue;
    wal.appendEntries(one, entriesOf(texts.length + 1, [large]));
    await commitLog(wal);
    texts.push(`${texts.length + 1}:${large}`);
  }
  const names = await segmentNames(disk);
  t.deepEqual(
    names,
    names.map((_, at) => (names[0] as number) + at),
    'numbers have no gaps',
  );
});

test('a segment with data that goes missing between two others is still reported', async (t) => {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes });
  wal.appendGroup(one, replicaId(1), snapshotAt(0, 0));
  await commitLog(wal);
  for (let index = 1; index <= 3; index++) {
    wal.appendEntries(one, entriesOf(index, [large]));
    await commitLog(wal);
  }
  const [first, ...rest] = [...disk.image()].sort(([a], [b]) => (a < b ? -1 : 1));
  const emptied = new Map([first as [string, Buffer], ...rest]);
  const [path, bytes] = rest[0] as [string, Buffer];
  // Only the header is left, as in an unused segment. The batch numbers reveal the gap.
  emptied.set(path, Buffer.from(bytes).fill(0, 24));
  const { recoveredGroups } = await openLog(MemoryDisk.fromImage(emptied), { segmentBytes });
  t.not(recoveredGroups.get(one)?.damage, undefined);
});
