/**
 * Goal: no two live segments share memory, cache memory is reused, and memory beyond the cache size is released.
 * Method: records are added until the cache has been filled several times, some of them pinned as if unflushed; then
 * the live segments are inspected.
 */
import test from '#ava';
import { bucketId } from '../../../../../src/base/index.js';
import {
  type ArenaSegment,
  recordBytes,
  ValueArena,
  wordOffsetOf,
} from '../../../../../src/storage/state-machine/values/value-arena.js';

const MiB = 1024 * 1024;
const bucket = bucketId(1);
const keyBytes = 20;

function fixture(cacheBytes: number) {
  const held = new Set<number>();
  const forgotten = { count: 0 };
  const moved = { count: 0 };
  const arena = new ValueArena(cacheBytes, {
    onMoved: (from, to) => {
      moved.count++;
      if (held.delete(from)) held.add(to);
    },
    onEvicted: (reference) => {
      if (held.has(reference)) throw new Error('a record that is held is forgotten');
      forgotten.count++;
    },
  });
  const add = (bytes: number, isHeld: boolean): void => {
    const reference = arena.add(bucket, recordBytes(keyBytes, bytes));
    const segment = arena.segmentOf(reference);
    segment.initRecord(wordOffsetOf(reference), keyBytes, bytes);
    segment.bytes.fill(0, segment.keyOffset(wordOffsetOf(reference)), segment.valueOffset(wordOffsetOf(reference)));
    if (!isHeld) return;
    segment.setDirtySet(wordOffsetOf(reference), 1, 0);
    held.add(reference);
  };
  const letGo = (): void => {
    for (const reference of held) arena.segmentOf(reference).setDirtySet(wordOffsetOf(reference), 0, 0);
    held.clear();
    arena.trim();
  };
  const inUse = (): readonly ArenaSegment[] => arena['segments'].filter((one) => one !== undefined);
  return { arena, add, letGo, inUse, forgotten, moved };
}

/** The buffers in use: slabs and standalone allocations. */
const memoriesOf = (segments: readonly ArenaSegment[]): ReadonlySet<ArrayBufferLike> =>
  new Set(segments.map(({ bytes }) => bytes.buffer));

function overlaps(segments: readonly ArenaSegment[]): boolean {
  const placed = new Set<number>();
  const numbers = new Map([...memoriesOf(segments)].map((memory, at) => [memory, at * 2 ** 32]));
  for (const { bytes } of segments) {
    const place = (numbers.get(bytes.buffer) as number) + bytes.byteOffset;
    if (placed.has(place)) return true;
    placed.add(place);
  }
  return false;
}

test('a cache that is filled repeatedly reuses its first memory', (t) => {
  const { arena, add, inUse, forgotten } = fixture(20 * MiB);
  const fill = (): void => {
    for (let bytes = 0; bytes < 25 * MiB; bytes += 1000) add(1000 - keyBytes - 16, false);
  };
  fill();
  t.true(forgotten.count > 0);
  const before = memoriesOf(inUse());
  t.true(before.size <= 4, 'slabs of 8, 8 and 4 MiB, and a segment for when all are in use');
  for (let round = 0; round < 4; round++) fill();
  for (const memory of memoriesOf(inUse())) t.true(before.has(memory) || memory.byteLength === MiB / 4);
  t.true(memoriesOf(inUse()).size <= 4);
  t.false(overlaps(inUse()));
  t.true(arena.bytes <= 20 * MiB);
});

test('unflushed records stay beyond the cache size in memory that is later released; no memory is allocated twice', (t) => {
  const { arena, add, letGo, inUse } = fixture(8 * MiB);
  for (let round = 0; round < 5; round++) {
    for (let bytes = 0; bytes < 40 * MiB; bytes += 2000) add(2000 - keyBytes - 16, bytes % 6000 !== 0);
    t.true(arena.bytes > 25 * MiB);
    t.false(overlaps(inUse()));
    const alone = [...memoriesOf(inUse())].filter(({ byteLength }) => byteLength === MiB / 4);
    t.true(alone.length > 60);
    t.true(inUse().every(({ isLarge, bytes }) => isLarge || bytes.length === MiB / 4));
    letGo();
    t.true(arena.bytes <= 8 * MiB);
    // Each large value has a buffer of its own length, which is never reused.
    for (let large = 0; large < 200; large++) add(100_000, false);
    t.false(overlaps(inUse()));
    t.true(arena.spareBytes <= 9 * MiB, 'one slab and four segments');
  }
});

test('small values that follow large ones get no slabs, which would not fit into the freed memory', (t) => {
  const { add, inUse } = fixture(8 * MiB);
  for (let large = 0; large < 50; large++) add(200_000, false);
  for (let small = 0; small < 400; small++) add(30_000, false);
  t.deepEqual(new Set([...memoriesOf(inUse())].map(({ byteLength }) => byteLength)), new Set([MiB / 4]));
});

test('unwritten records beyond the size of the cache are not copied, and their memory is released once they are written', (t) => {
  const { arena, add, letGo, moved } = fixture(8 * MiB);
  for (let count = 0; count < 3 * 64; count++) add(64 * 1024, true);
  arena.trim();
  t.is(arena.bytes, 16 * MiB);
  t.is(moved.count, 0);
  letGo();
  t.true(arena.bytes <= 8 * MiB);
});
