/**
 * Counts the copies of 64 KiB values, on three nodes with value files and in their client. The gets miss the memory
 * cache.
 */
import { seededRandom } from '../../src/base/index.js';
import { valueRules } from '../../src/storage/state-machine/index.js';
import { decompressOnly, defaultValueLimits, SeparatingEngine } from '../../src/storage/value-files/index.js';
import type { Disk, DiskFile } from '../../src/storage/wal/index.js';
import { inPieces, numberedKey, randomValue } from '../../src/tools/load-generator/index.js';
import { silentLogger } from '../support/silent-logger.js';
import { countCopies, uncounted } from './copies.js';
import { bucket, CountedCluster, during } from './counted-cluster.js';
import type { Figures } from './run-child.js';

const valueBytes = 64 * 1024;
/** Twice what a node keeps in memory. */
const keys = 1024;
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
  const done = (): Promise<void> => Promise.resolve();
  const open = async (path: string): Promise<DiskFile> => files.get(path) as DiskFile;
  return { create, open, makeDirectory: done, rename: done, remove: done, list: async () => [] };
}

export async function largeFigures(): Promise<Record<string, Figures>> {
  const { client, loop } = await CountedCluster.start(
    (tree, clock) =>
      new SeparatingEngine({
        tree,
        clock,
        disk: memoryDisk(),
        directory: '/values',
        logger: silentLogger,
        compression: decompressOnly,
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
  const all = async (name: keyof typeof operations, prefix: string): Promise<void> => {
    const one = async (at: number): Promise<void> => void (await operations[name](numberedKey(prefix, at)));
    await during(loop, inPieces({ count: keys, perPiece: 1, atOnce: inFlight }, one));
    await loop.runFor(300);
  };
  const figuresOf = async (name: keyof typeof operations, prefix: string): Promise<Figures> => {
    const { copied, bufferBytes } = await countCopies(() => all(name, prefix));
    const ofOne = (bytes: number): number => Math.round((10 * bytes) / keys / valueBytes) / 10;
    return { 'copies of it': ofOne(copied), 'new buffers of its size': ofOne(bufferBytes) };
  };
  await all('put', 'first');
  return { put: await figuresOf('put', 'second'), get: await figuresOf('get', 'first') };
}
