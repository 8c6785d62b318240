/**
 * Goal: a large tree gives its small values to value files, and reads and garbage collection cope with their number.
 * Method: real value files beside a tree in memory whose size the test dictates. Bytes, reads and slices are counted.
 */
import { createHash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import test from '#ava';
import { type Engine, type EngineTable, openEngine } from '../../../../src/storage/engine/index.js';
import {
  defaultValueLimits,
  type ValueFileDeps,
  type ValueSeparatingEngine,
} from '../../../../src/storage/value-files/index.js';
import { type Disk, type DiskFile, nodeDisk } from '../../../../src/storage/wal/index.js';
import { drainIterator, type EngineChange, getValues, writeChanges } from '../../../support/storage/engine-calls.js';
import { memoryEngine } from '../../../support/storage/memory-engine.js';
import { valueEngine } from '../../../support/storage/value-engine.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const noise = (name: string, outputLength = 256): string =>
  createHash('shake128', { outputLength })
    .update(name)
    .digest('latin1' as 'binary');
const keyOf = (at: number): string => `d${String(at).padStart(8, '0')}`;
const changesOf = (from: number, to: number): EngineChange[] =>
  Array.from({ length: to - from }, (_, at) => [keyOf(from + at), noise(`${from + at}`)]);
const ofKeys = { gte: Buffer.from('d'), lt: Buffer.from('e') };
const { largeTreeBytes } = defaultValueLimits;

/** `tableBytes` is the compacted size that the tree reports, beside a large level 0. `beforeLookUp` may delay its lookups. */
class Tree {
  putBytes = 0;
  listings = 0;
  beforeLookUp: (keys: number) => Promise<void> = () => Promise.resolve();
  private readonly inner = memoryEngine();
  readonly engine: Engine = {
    ...this.inner,
    tables: () => {
      this.listings++;
      const flushed = { bytes: 10 * largeTreeBytes, isCompacted: false };
      return [flushed, { bytes: this.tableBytes, isCompacted: true }] as EngineTable[];
    },
    getMany: (keys, callback) => void this.beforeLookUp(keys.length).then(() => this.inner.getMany(keys, callback)),
    batch: () => {
      const batch = this.inner.batch();
      const put = (key: Buffer, value: Buffer): void => {
        this.putBytes += key.length + value.length;
        batch.put(key, value);
      };
      return Object.create(batch, { put: { value: put } });
    },
  };

  constructor(public tableBytes: number) {}
}

const over = <T>(
  tree: Tree,
  deps: Partial<ValueFileDeps>,
  work: (engine: ValueSeparatingEngine) => Promise<T>,
): Promise<T> =>
  inDirectory('values', async (directory) => {
    const engine = valueEngine(directory, { tree: tree.engine, ...deps });
    await engine.open();
    return work(engine).finally(() => engine.close());
  });

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await sleep(5);
}

/** The real disk, with some methods of its files replaced. */
function diskWith(replaced: (file: DiskFile) => Partial<DiskFile>): Disk {
  const disk = nodeDisk();
  const wrap = (file: DiskFile): DiskFile => Object.assign(Object.create(file), replaced(file));
  return {
    ...disk,
    open: (path) => disk.open(path).then(wrap),
    create: (path, bytes) => disk.create(path, bytes).then(wrap),
  };
}

test('only a large tree gives up small values, and only incompressible ones that outweigh their key', async (t) => {
  const isApart = (tableBytes: number, key: string, value: string): Promise<boolean> =>
    over(new Tree(tableBytes), {}, async (engine) => {
      await writeChanges(engine, [[key, value]]);
      t.deepEqual(await getValues(engine, [key]), [value]);
      return engine.separatedValues.hasFiles();
    });
  t.false(await isApart(largeTreeBytes - 1, 'd', noise('', 511)));
  t.true(await isApart(largeTreeBytes, 'd', noise('', 128)));
  t.false(await isApart(largeTreeBytes, 'd', noise('', 127)));
  t.false(await isApart(largeTreeBytes, 'd'.repeat(129), noise('')));
  t.false(await isApart(largeTreeBytes, 'd', 'some text '.repeat(30)));
});

test('the last change of a key in a batch counts, whether or not the keys before it ascend', (t) =>
  over(new Tree(largeTreeBytes), {}, async (engine) => {
    const again: EngineChange[] = [
      [keyOf(3), 'short'],
      [keyOf(0), undefined],
      [keyOf(4), noise('')],
      [keyOf(4), undefined],
    ];
    await writeChanges(engine, [...changesOf(0, 4), ...again]);
    t.deepEqual(await getValues(engine, [0, 1, 3, 4].map(keyOf)), [undefined, noise('1'), 'short', undefined]);
  }));

test('a tree that has grown receives an eighth of the bytes, and is not measured for every batch', (t) => {
  const tree = new Tree(0);
  // The tree is measured once in 1,000 values.
  const limits = { ...defaultValueLimits, largeTreeBytes: 8 * 256_000 };
  return over(tree, { limits }, async (engine) => {
    const bytesToLoad = async (from: number): Promise<number> => {
      tree.putBytes = 0;
      for (let at = from; at < from + 2000; at += 250) await writeChanges(engine, changesOf(at, at + 250));
      return tree.putBytes;
    };
    const whileSmall = await bytesToLoad(0);
    tree.tableBytes = limits.largeTreeBytes;
    await bytesToLoad(2000);
    const whileLarge = await bytesToLoad(4000);
    t.true(whileLarge < whileSmall / 8, `${whileLarge} of ${whileSmall}`);
    t.is(tree.listings, 6);
    t.deepEqual(await drainIterator(engine.iterate(ofKeys)), changesOf(0, 6000));
  });
});

test('values that the disk returns at once take no asynchronous read, and the others are read all the same', (t) => {
  const contents = new Map<number, Buffer>();
  let laterReads = 0;
  const disk = diskWith((file) => ({
    read: async (position, length) => {
      laterReads++;
      contents.set(position, await file.read(position, length));
      return contents.get(position) as Buffer;
    },
    readNow: (position) => contents.get(position),
  }));
  return over(new Tree(largeTreeBytes), { disk }, async (engine) => {
    const all = changesOf(0, 50);
    await writeChanges(engine, all);
    await getValues(engine, [keyOf(3), keyOf(20)]);
    t.deepEqual(await drainIterator(engine.iterate(ofKeys)), all);
    t.is(laterReads, 50);
    t.deepEqual(await getValues(engine, [keyOf(7), 'd', keyOf(8)]), [noise('7'), undefined, noise('8')]);
    t.is(laterReads, 50);
  });
});

test('while a file of many small values is collected, small values stay in the tree and no writer waits for its end', (t) => {
  const tree = new Tree(largeTreeBytes);
  const count = 8000;
  return over(
    tree,
    { limits: { ...defaultValueLimits, minTotalBytesForGc: 0, minSurveyPauseMs: 10 } },
    async (engine) => {
      const all = changesOf(0, count);
      await writeChanges(engine, all);
      await writeChanges(
        engine,
        all.slice(100).map(([key]): EngineChange => [key, undefined]),
      );
      // Stops the mover before each slice but the first, which has the live values. Surveys look up fewer keys.
      const slices: (() => void)[] = [];
      let seen = 0;
      tree.beforeLookUp = (keys) =>
        keys < 512 || seen++ === 0 ? Promise.resolve() : new Promise((resolve) => slices.push(resolve));
      engine.separatedValues.startReclaiming();
      await until(() => slices.length > 0);
      const { writtenBytes } = engine.separatedValues.metrics();
      await writeChanges(engine, changesOf(count, count + 10));
      t.is(engine.separatedValues.metrics().writtenBytes, writtenBytes);

      let isWritten = false;
      void writeChanges(engine, [['dlarge', noise('', 2000)]]).then(() => {
        isWritten = true;
      });
      await until(() => engine.separatedValues.metrics().writtenBytes > writtenBytes);
      await getValues(engine, ['d']);
      t.false(isWritten, 'the writer of a large value is paced');
      while (!isWritten) {
        slices.shift()?.();
        await until(() => isWritten || slices.length > 0);
      }
      t.true(engine.separatedValues.metrics().bytes > count * 256, 'the file is still there');

      tree.beforeLookUp = () => Promise.resolve();
      slices.shift()?.();
      await until(() => engine.separatedValues.metrics().bytes < 100_000);
      t.deepEqual(await drainIterator(engine.iterate(ofKeys)), [
        ...all.slice(0, 100),
        ...changesOf(count, count + 10),
        ['dlarge', noise('', 2000)],
      ]);
    },
  );
});

test('a file that is receiving its first values is not taken for garbage', (t) => {
  const tree = new Tree(largeTreeBytes);
  let finishWrite = (): void => {};
  const disk = diskWith((file) => ({
    writeDurably: (...write) => {
      finishWrite = () => file.writeDurably(...write);
    },
  }));
  return over(tree, { disk, limits: { ...defaultValueLimits, minSurveyPauseMs: 1 } }, async (engine) => {
    let lookUps = 0;
    tree.beforeLookUp = async () => void lookUps++;
    const waiting = finishWrite;
    const writing = writeChanges(engine, changesOf(0, 10));
    await until(() => finishWrite !== waiting);
    engine.separatedValues.startReclaiming();
    // A survey of the one file takes two lookups. The reclaimer surveys again only if it has not begun to empty the file.
    await until(() => lookUps > 2);
    finishWrite();
    await writing;
    t.deepEqual(await drainIterator(engine.iterate(ofKeys)), changesOf(0, 10));
    t.like(engine.separatedValues.metrics(), { files: 1, movedBytes: 0 });
  });
});

test('the size of a range does not include the directory entries of other keys', (t) => {
  const limits = { ...defaultValueLimits, minFileBytes: 400_000, minSurveyPauseMs: 1 };
  return over(new Tree(largeTreeBytes), { limits }, async (engine) => {
    // Each batch begins with one key of the range "da". The directories are a third of the files.
    for (let batch = 0; batch < 16; batch++) {
      const others = changesOf(250 * batch, 250 * (batch + 1));
      await writeChanges(engine, [
        [`da${batch}`, noise('')],
        ...others.map(([key, value]): EngineChange => [`db${key}`.padEnd(120), value]),
      ]);
    }
    engine.separatedValues.startReclaiming();
    const bytesOf = (gte: string, lt: string): number =>
      engine.separatedValues.liveBytesIn(Buffer.from(gte), Buffer.from(lt));
    const { bytes } = engine.separatedValues.metrics();
    await until(() => bytesOf('d', 'e') > 0.99 * bytes);
    t.true(bytesOf('da', 'db') < bytes / 10, `${bytesOf('da', 'db')} of ${bytes}`);
    t.true(bytesOf('db', 'dc') > 0.9 * bytes);
  });
});

test('a batch that outlives its engine takes a small value, and fails when it is written', (t) =>
  inDirectory('values', async (directory) => {
    const engine = valueEngine(directory, { tree: openEngine('rocksdb', directory) });
    await engine.open();
    const batch = engine.batch();
    await engine.close();
    batch.put(Buffer.from('d'), Buffer.from(noise(''), 'latin1'));
    t.true((await new Promise((resolve) => batch.write(true, resolve))) instanceof Error);
  }));
