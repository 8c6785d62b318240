/**
 * Goal: batches leave no native memory that only V8's garbage collector frees, and a reused batch keeps nothing of its
 * last use. Compactions give way to requests, and their debt is known.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import test from '#ava';
import { AssertionError, RingraftError } from '../../../../src/base/index.js';
import { compactionDebtOf } from '../../../../src/storage/engine/compaction-debt.js';
import { type Engine, type EngineBatch, openEngine } from '../../../../src/storage/engine/index.js';
import { rocksEngine } from '../../../../src/storage/engine/rocks-engine.js';
import { RocksInternals } from '../../../../src/storage/engine/rocks-internals.js';
import { getValues } from '../../../support/storage/engine-calls.js';
import { inDirectory } from '../../../support/temporary-directory.js';

/** The number of native batches created. The binding frees their memory only on garbage collection. */
let made = 0;
const make = RocksInternals.prototype.batch;
RocksInternals.prototype.batch = function (this: RocksInternals) {
  made++;
  return make.call(this);
};

const write = (batch: EngineBatch): Promise<void> =>
  new Promise((resolve, reject) => batch.write(false, (error) => (error ? reject(error) : resolve())));

function filled(engine: Engine, key: string, bytes = 100): EngineBatch {
  const batch = engine.batch();
  batch.put(Buffer.from(key), Buffer.alloc(bytes, key));
  return batch;
}

const withEngine = (body: (engine: Engine) => Promise<void>): Promise<void> =>
  inDirectory('engine', async (directory) => {
    const engine = openEngine('rocksdb', directory);
    await engine.open();
    try {
      await body(engine);
    } finally {
      await engine.close();
    }
  });

test.serial('batches reuse the memory of earlier ones', (t) =>
  withEngine(async (engine) => {
    const before = made;
    for (let count = 0; count < 100; count++) await write(filled(engine, `k${count}`));
    t.is(made - before, 1);
    for (let count = 0; count < 20; count++) {
      await Promise.all(['a', 'b', 'c'].map((name) => write(filled(engine, `${name}${count}`))));
    }
    // The pool keeps two batches.
    t.is(made - before, 1 + 2 + 19);
  }),
);

test.serial('a batch that has grown large is left to the garbage collector', (t) =>
  withEngine(async (engine) => {
    const before = made;
    await write(filled(engine, 'large', 3 * 1024 * 1024));
    await write(filled(engine, 'small'));
    t.is(made - before, 2);
  }),
);

test.serial('a reused batch keeps nothing of its previous use', (t) =>
  withEngine(async (engine) => {
    await write(filled(engine, 'k', 1));
    const [first, deletion] = [filled(engine, 'x', 1), engine.batch()];
    deletion.delete(Buffer.from('k'));
    await write(first);
    await write(deletion);
    const again = [filled(engine, 'y', 1), filled(engine, 'z', 1)];
    t.deepEqual(
      again.map(({ size }) => size),
      [1, 1],
    );
    // One of these reuses the first batch, which put the key that was then deleted.
    await Promise.all(again.map(write));
    t.deepEqual(await getValues(engine, ['k', 'x', 'y', 'z']), [undefined, 'x', 'y', 'z']);
  }),
);

test.serial('a written batch cannot be used again, because its memory may belong to another', (t) =>
  withEngine(async (engine) => {
    const batch = filled(engine, 'k');
    const written = write(batch);
    for (const use of [
      () => batch.put(Buffer.from('k'), Buffer.from('2')),
      () => batch.delete(Buffer.from('k')),
      () => batch.write(false, () => {}),
    ]) {
      t.throws(use, { instanceOf: AssertionError });
    }
    await written;
    t.throws(() => batch.put(Buffer.from('k'), Buffer.from('2')), { instanceOf: AssertionError });
  }),
);

test.serial('batch memory of a closed database is not reused for another database', (t) =>
  inDirectory('engine', async (directory) => {
    const engine = openEngine('rocksdb', directory);
    const before = made;
    for (let count = 0; count < 3; count++) {
      await engine.open();
      await write(filled(engine, `k${count}`, 3));
      t.deepEqual(await getValues(engine, [`k${count}`]), [`k${count}k`]);
      await engine.close();
      t.throws(() => engine.batch(), { instanceOf: RingraftError, message: /not open/ });
    }
    t.is(made - before, 3);
  }),
);

test.serial('the indexes of replaced files count for as long as an iterator reads them', (t) =>
  withEngine(async (engine) => {
    const range = { gte: Buffer.from('k'), lt: Buffer.from('l') };
    const rewrite = async (): Promise<void> => {
      const batch = engine.batch();
      for (let at = 0; at < 20_000; at++) batch.put(Buffer.from(`k${at}`), Buffer.from(`${at}`));
      await write(batch);
      await engine.compactRange(range.gte, range.lt);
    };
    await rewrite();
    t.is(engine.memoryUse?.()?.retainedIndexBytes, 0);
    const iterator = engine.iterate(range);
    await new Promise((resolve) => iterator.next(1, resolve));
    await rewrite();
    const { tableIndexBytes = 0, retainedIndexBytes = 0 } = engine.memoryUse?.() ?? {};
    t.true(retainedIndexBytes > tableIndexBytes / 2, `${retainedIndexBytes} beside ${tableIndexBytes}`);
    t.true(retainedIndexBytes < 2 * tableIndexBytes);
    await new Promise<void>((resolve) => iterator.close(resolve));
    t.is(engine.memoryUse?.()?.retainedIndexBytes, 0);
  }),
);

// Only glibc lets RocksDB name its threads.
if ((process.report.getReport() as { header: { glibcVersionRuntime?: string } }).header.glibcVersionRuntime)
  test.serial('only the compaction threads get a lower priority', (t) =>
    withEngine(async () => {
      const ownPriority = getPriority();
      const threads = readdirSync('/proc/self/task').flatMap((id) => {
        try {
          const isCompacting = readFileSync(`/proc/self/task/${id}/comm`, 'latin1').startsWith('rocksdb:low');
          return [{ isCompacting, priority: getPriority(Number(id)) }];
        } catch {
          // The thread has ended.
          return [];
        }
      });
      t.true(threads.some(({ isCompacting }) => isCompacting));
      for (const { isCompacting, priority } of threads)
        t.is(priority, isCompacting ? Math.min(19, ownPriority + 5) : ownPriority);
    }),
  );

test.serial('flushed write buffers are debt until they are compacted', (t) =>
  inDirectory('engine', async (directory) => {
    const engine = rocksEngine(directory, { blockCacheBytes: 1024 * 1024, writeBufferBytes: 1024 * 1024 });
    t.is(engine.compactionDebt?.(), undefined);
    await engine.open();
    t.deepEqual(engine.compactionDebt?.(), { bytes: 0, isBehind: false });
    // The tree grows, so each compaction takes longer, and one is soon seen.
    let batchCount = 0;
    for (; batchCount < 2000 && engine.compactionDebt?.()?.bytes === 0; batchCount++) {
      const batch = engine.batch();
      for (let at = 0; at < 100; at++) batch.put(randomBytes(8), randomBytes(1000));
      await write(batch);
    }
    t.true(batchCount > 10 && batchCount < 2000, `${batchCount} batches`);
    await engine.compactRange(Buffer.of(0), Buffer.alloc(9, 0xff));
    t.deepEqual(engine.compactionDebt?.(), { bytes: 0, isBehind: false });
    await engine.close();
  }),
);

test('an engine is behind if it owes 512 MiB and half of its size, or has 16 files in level 0', (t) => {
  const isBehind = (pendingMiB: number, treeMiB: number, levelZeroFiles = 4): boolean =>
    compactionDebtOf({ pendingBytes: pendingMiB * 2 ** 20, treeBytes: treeMiB * 2 ** 20, levelZeroFiles }).isBehind;
  t.deepEqual([isBehind(512, 512), isBehind(513, 513)], [false, true]);
  t.deepEqual([isBehind(2000, 4000), isBehind(2001, 4000)], [false, true]);
  t.deepEqual([isBehind(80, 80, 15), isBehind(80, 80, 16)], [false, true]);
});
