/** Goal: scattered lookups in a large tree add nothing to the block cache. Method: RocksDB, and its own count of cached bytes. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { rocksEngine } from '../../../../src/storage/engine/rocks-engine.js';
import { readAllOrThrow } from '../../../../src/storage/state-machine/records/isolated-reads.js';
import { writeBatch } from '../../../../src/storage/state-machine/records/ranges.js';

const scattered = [70, 10, 90, 30, 50, 20];
const cases = [
  { name: 'scattered keys of a large tree are not cached', keyCount: 2000, numbers: scattered, isCached: false },
  { name: 'scattered keys of a small tree are cached', keyCount: 200, numbers: scattered, isCached: true },
  { name: 'ascending keys are cached', keyCount: 2000, numbers: [1, 2, 3, 4, 5, 6], isCached: true },
  { name: 'descending keys are cached', keyCount: 2000, numbers: [6, 5, 4, 3, 2, 1], isCached: true },
  { name: 'a single key is cached', keyCount: 2000, numbers: [7], isCached: true },
];
const keyOf = (number: number): Buffer => Buffer.from(`k${String(number).padStart(4, '0')}`);

for (const { name, keyCount, numbers, isCached } of cases) {
  test(name, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'ringraft-block-cache-'));
    const engine = rocksEngine(directory, { blockCacheBytes: 64 * 1024, writeBufferBytes: 4 * 1024 * 1024 });
    await engine.open();
    t.teardown(() => engine.close().then(() => rmSync(directory, { recursive: true })));
    const values = Array.from({ length: keyCount }, () => randomBytes(1000));
    const batch = engine.batch();
    for (const [number, value] of values.entries()) batch.put(keyOf(number), value);
    await writeBatch(batch, true);
    await engine.compactRange(keyOf(0), keyOf(keyCount));
    const cachedBytes = (): number => engine.memoryUse?.()?.blockCacheBytes ?? 0;
    const bytesBefore = cachedBytes();
    t.deepEqual(
      await readAllOrThrow(engine, numbers.map(keyOf)),
      numbers.map((number) => values[number]),
    );
    t.is(cachedBytes() > bytesBefore, isCached);
  });
}
