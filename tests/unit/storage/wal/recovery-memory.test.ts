/** Goal: recovery takes memory for one segment and for the entries that are still needed, however long the log is. */
import test from '#ava';
import { replicaId } from '../../../../src/base/index.js';
import type { Disk } from '../../../../src/storage/wal/index.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { commitLog, entriesOf, openLog, segmentNames, shard, snapshotAt } from '../../../support/storage/wal-calls.js';

const segmentBytes = 1024 * 1024;
const entryBytes = 200_000;
const [idleShard, busyShard] = [shard(1), shard(2)];
const textOf = (index: number): string => `${index}.`.repeat(entryBytes).slice(0, entryBytes);

/** An idle group pins all segments. The entries of the busy one are released up to `releasedIndex`. */
async function longLog(lastIndex: number, releasedIndex: number): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  const wal = await openLog(disk, { segmentBytes });
  for (const id of [idleShard, busyShard]) wal.appendGroup(id, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(idleShard, entriesOf(1, ['idle']));
  for (let index = 1; index <= lastIndex; index++) {
    wal.appendEntries(busyShard, entriesOf(index, [textOf(index)]));
    await commitLog(wal);
  }
  wal.release(busyShard, snapshotAt(releasedIndex));
  await wal.close();
  return disk;
}

function observeReads(disk: MemoryDisk, onRead: (path: string, bytes: Buffer) => void): void {
  const open: Disk['open'] = disk.open.bind(disk);
  disk.open = async (path) => {
    const file = await open(path);
    const read: typeof file.read = async (...args) => {
      const bytes = await file.read(...args);
      onRead(path, bytes);
      return bytes;
    };
    return { ...file, read };
  };
}

test('all segments of a long log are read into the memory of one', async (t) => {
  const disk = await longLog(100, 20);
  t.true((await segmentNames(disk)).length >= 20);
  const buffers = new Set<ArrayBufferLike>();
  observeReads(disk, (_, { buffer }) => buffers.add(buffer));
  const { recoveredGroups } = await openLog(disk, { segmentBytes });
  t.deepEqual(
    [...buffers].map(({ byteLength }) => byteLength),
    [segmentBytes],
  );
  t.is(recoveredGroups.get(idleShard)?.entries[0]?.data.toString(), 'idle');
  const entries = recoveredGroups.get(busyShard)?.entries ?? [];
  t.is(entries.length, 80);
  t.true(entries.every(({ data }, at) => data.toString() === textOf(21 + at)));
  const heldBuffers = new Set(entries.map(({ data }) => data.buffer));
  t.is(
    [...heldBuffers].reduce((sum, { byteLength }) => sum + byteLength, 0),
    80 * entryBytes,
  );
});

test('a segment that reads differently the second time fails the start', async (t) => {
  const disk = await longLog(10, 0);
  const readPaths = new Set<string>();
  observeReads(disk, (path, bytes) => {
    if (readPaths.has(path)) bytes[1000] = 0;
    readPaths.add(path);
  });
  await t.throwsAsync(openLog(disk, { segmentBytes }), { code: 'CORRUPT', message: /returned different data/ });
});
