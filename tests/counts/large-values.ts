/**
 * Counts the copies of 64 KiB values, on three nodes with value files and in their client. The gets miss the memory
 * cache.
 */
import { seededRandom } from '../../src/base/index.js';
import { valueRules } from '../../src/storage/state-machine/index.js';
import { defaultValueLimits, ValueSeparatingEngine } from '../../src/storage/value-files/index.js';
import type { Disk, DiskFile } from '../../src/storage/wal/index.js';
import { forEachChunk, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import { silentLogger } from '../support/silent-logger.js';
import { countCopies, uncounted } from './copies.js';
import { bucket, CountedCluster, runUntilSettled } from './counted-cluster.js';
import type { CostMetrics } from './run-child.js';

const valueBytes = 64 * 1024;
/** Twice what a node keeps in memory. */
const keyCount = 1024;
const inFlight = 16;
const maxFileBytes = 2 * defaultValueLimits.minFileBytes;

/** Its copies are not counted, because in production the kernel makes them. */
function memoryDisk(): Disk {
  const files = new Map<string, DiskFile>();
  const create = async (path: string): Promise<DiskFile> => {
    const memory = uncounted(() => Buffer.allocUnsafeSlow(2 * maxFileBytes));
    const file: DiskFile = {
      path,
      writeDurably(chunks, position, callback) {
        uncounted(() => Buffer.concat(chunks).copy(memory, position));
        queueMicrotask(() => callback(undefined));
      },
      async read(position, length) {
        const bytes = Buffer.allocUnsafe(length);
        uncounted(() => memory.copy(bytes, 0, position));
        return bytes;
      },
      sizeBytes: () => Promise.reject(new Error('nobody starts again')),
      truncate: () => Promise.reject(new Error('nobody starts again')),
      close: () => Promise.resolve(),
    };
    files.set(path, file);
    return file;
  };
  const resolved = (): Promise<void> => Promise.resolve();
  const open = async (path: string): Promise<DiskFile> => files.get(path) as DiskFile;
  return { create, open, makeDirectory: resolved, rename: resolved, remove: resolved, list: async () => [] };
}

export async function largeValueCosts(): Promise<Record<string, CostMetrics>> {
  const { client, loop } = await CountedCluster.start(
    (tree, clock) =>
      new ValueSeparatingEngine({
        tree,
        clock,
        disk: memoryDisk(),
        directory: '/values',
        logger: silentLogger,
        // This cluster stays at the first feature level.
        rules: { ...valueRules, hasChecksum: () => true },
        limits: { ...defaultValueLimits, maxFileBytes },
        maySeparate: () => true,
        hasSpaceFor: () => true,
        isLowOnSpace: () => false,
      }),
  );
  const value = randomValue(valueBytes, seededRandom(1));
  const operations = {
    put: (key: string) => client.put(bucket, key, value),
    async get(key: string) {
      if ((await client.get(bucket, key))?.value.equals(value) !== true) throw new Error(`${key} is not as it was put`);
    },
  };
  const runOnAllKeys = async (name: keyof typeof operations, prefix: string): Promise<void> => {
    const runOnKey = async (at: number): Promise<void> => void (await operations[name](numberedKey(prefix, at)));
    await runUntilSettled(loop, forEachChunk({ count: keyCount, chunkSize: 1, concurrency: inFlight }, runOnKey));
    await loop.runFor(300);
  };
  const costsOf = async (name: keyof typeof operations, prefix: string): Promise<CostMetrics> => {
    const { copied, bufferBytes } = await countCopies(() => runOnAllKeys(name, prefix));
    const perValue = (bytes: number): number => Math.round((10 * bytes) / keyCount / valueBytes) / 10;
    return { 'copies of it': perValue(copied), 'new buffers of its size': perValue(bufferBytes) };
  };
  await runOnAllKeys('put', 'first');
  return { put: await costsOf('put', 'second'), get: await costsOf('get', 'first') };
}
