/**
 * Goal: a reader returns exactly the entries of its group and term, also after they were released, or reports damage.
 * Method: two groups share a log of small segments on a simulated disk.
 */
import test from '#ava';
import { isRingraftError, replicaId } from '../../../../src/base/index.js';
import type { LogReader } from '../../../../src/storage/wal/index.js';
import { MemoryDisk } from '../../../support/storage/memory-disk.js';
import { commitLog, entriesOf, flushTurns, openLog, shard, snapshotAt } from '../../../support/storage/wal-calls.js';

const [own, other] = [shard(1), shard(2)];
const textOf = (index: number): string => `${index}`.padEnd(index % 20 === 0 ? 5000 : 30, 'x');
const textsUpTo = (last: number): string[] => Array.from({ length: last }, (_, at) => textOf(at + 1));

/** Appends `count` entries of term 2 to both groups, and releases each at once. */
async function written(count: number, afterEach: (reader: LogReader, index: number) => void = () => {}) {
  const disk = new MemoryDisk();
  const wal = await openLog(disk);
  for (const id of [own, other]) wal.appendGroup(id, replicaId(1), snapshotAt(0, 0));
  wal.appendEntries(own, entriesOf(1, ['replaced', 'replaced'], 1));
  const reader = wal.openReader(own, 2);
  for (let index = 1; index <= count; index++) {
    wal.appendEntries(other, entriesOf(index, ['other'], 2));
    wal.appendEntries(own, entriesOf(index, [textOf(index)], 2));
    if (index % 7 === 0) wal.appendEntries(own, entriesOf(index, [textOf(index)], 2));
    for (const id of [own, other]) wal.release(id, snapshotAt(index, 2));
    await commitLog(wal);
    afterEach(reader, index);
  }
  await flushTurns();
  return { disk, wal, reader };
}

async function read(reader: LogReader, from: number, to: number, pageBytes: number): Promise<string[]> {
  const texts: string[] = [];
  while (from + texts.length <= to)
    for (const { data } of await reader.read(from + texts.length, pageBytes)) texts.push(data.toString());
  return texts;
}

test('released entries are read back in pages of any size, and their segments are then removed', async (t) => {
  for (const pageBytes of [1, 37, 500, 100_000]) {
    const { wal, reader } = await written(70);
    t.true(wal.retainedBytes > 20_000);
    t.deepEqual(await read(reader, 1, 70, pageBytes), textsUpTo(70));
    await flushTurns();
    t.is(wal.retainedBytes, 0);
    await t.throwsAsync(read(reader, 71, 71, pageBytes), { code: 'CORRUPT', message: /entry 71 is missing/ });
  }
});

test('skipping entries frees their segments, and keeps all later entries', async (t) => {
  const all = await written(70);
  const { wal, reader } = await written(70, (each, index) => each.skipTo(Math.min(index, 45), index));
  t.true(wal.retainedBytes < all.wal.retainedBytes / 1.5);
  t.deepEqual(await read(reader, 46, 70, 500), textsUpTo(70).slice(45));
});

test('a restart deletes retained segments instead of loading them', async (t) => {
  const disk = MemoryDisk.fromImage((await written(70)).disk.image());
  const wal = await openLog(disk);
  t.deepEqual([wal.damage, wal.recoveredGroups.get(own)?.snapshot.index], [undefined, 70]);
  t.true(disk.image().size <= 3, [...disk.image().keys()].join());
});

test('a flipped bit is reported or harmless, and never changes an entry', async (t) => {
  let reported = 0;
  for (let bit = 256; bit < 6400; bit += 29) {
    const { disk, reader } = await written(2);
    disk.flipBit([...disk.image().keys()][0] as string, bit);
    const texts = await read(reader, 1, 2, 100).catch((error: unknown) => error);
    if (isRingraftError(texts, 'CORRUPT')) reported++;
    else t.deepEqual(texts, textsUpTo(2));
  }
  t.true(reported > 50, `${reported}`);
});
