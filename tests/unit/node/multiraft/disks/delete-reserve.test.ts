/**
 * Goal: a node reserves disk space for deletes, which neither users nor other programs can take. Method: a fake disk
 * that only counts bytes.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from '#ava';
import { type Clock, systemClock } from '../../../../../src/base/index.js';
import { segmentSpace } from '../../../../../src/kvd/daemon/data-directory/disk-space.js';
import { DeleteReserve, DiskSpaceMonitor } from '../../../../../src/node/multiraft/index.js';
import { DiskSpaceWaitingEngine } from '../../../../../src/storage/engine/index.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { getValues, writeChanges } from '../../../../support/storage/engine-calls.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';

const mebibyte = 1024 * 1024;
const sizeBytes = 500 * mebibyte;
const withoutTimers = { after: () => ({ cancel: () => undefined }) } as unknown as Clock;

async function started(reserveBytes?: number) {
  const disk = { freeBytes: sizeBytes };
  const fileOnDisk = () => {
    const file = {
      allocatedBytes: 0,
      async resize(bytes: number): Promise<void> {
        const grownBytes = Math.min(bytes - file.allocatedBytes, disk.freeBytes);
        disk.freeBytes -= grownBytes;
        file.allocatedBytes += grownBytes;
      },
      allocate: (bytes: number) => file.resize(bytes),
      release: () => file.resize(0),
    };
    return file;
  };
  const diskSpace = new DiskSpaceMonitor({
    clock: withoutTimers,
    logger: silentLogger,
    readSpace: async () => ({ ...disk, sizeBytes }),
    ballast: fileOnDisk(),
    deleteReserve: new DeleteReserve(fileOnDisk(), async () => disk.freeBytes),
    reserveBytes,
  });
  diskSpace.valueFileSizes = () => ({ bytes: 100 * mebibyte, largestBytes: 4 * mebibyte });
  await diskSpace.start();
  /** Another program takes every byte, also those of the released ballast. */
  const fill = async (): Promise<void> => {
    for (let round = 0; round < 2; round++) {
      disk.freeBytes = 0;
      await diskSpace.checkNow();
    }
  };
  return { disk, diskSpace, fill };
}

for (const reserveBytes of [undefined, mebibyte, 0]) {
  test(`with reserveBytes ${reserveBytes} the engine writes after another program took every byte`, async (t) => {
    const { diskSpace, fill } = await started(reserveBytes);
    await fill();
    t.is(diskSpace.deleteReserveBytes, 36 * mebibyte);
    const engine = new DiskSpaceWaitingEngine(
      memoryEngine(setImmediate),
      systemClock,
      () => diskSpace.hasEngineHeadroom,
      diskSpace,
    );
    await engine.open();
    await writeChanges(engine, [['key', 'value']]);
    t.deepEqual(await getValues(engine, ['key']), ['value']);
    await fill();
    t.true(diskSpace.isFull);
    t.true(
      diskSpace.deleteReserveBytes > 36 * mebibyte - 100,
      'the other program gets nothing that the write did not use',
    );
  });
}

test('freed space refills the delete reserve before another program can take it', async (t) => {
  const { disk, diskSpace, fill } = await started();
  await fill();
  await diskSpace.lend(2 * mebibyte, async () => {
    t.true(disk.freeBytes >= 2 * mebibyte);
    disk.freeBytes -= 2 * mebibyte;
  });
  t.deepEqual([disk.freeBytes, diskSpace.deleteReserveBytes], [0, 34 * mebibyte]);
  const remove = async (): Promise<void> => {
    disk.freeBytes += 5 * mebibyte;
  };
  await diskSpace.lend(0, remove, 5 * mebibyte);
  t.deepEqual([disk.freeBytes, diskSpace.deleteReserveBytes], [3 * mebibyte, 36 * mebibyte]);
});

test('a write larger than the delete reserve does not run, and releases nothing', async (t) => {
  const { diskSpace, fill } = await started();
  await fill();
  t.false(diskSpace.hasSpaceToCopy(35 * mebibyte));
  await t.throwsAsync(
    diskSpace.lend(40 * mebibyte, async () => t.fail('it ran')),
    { code: 'ENOSPC' },
  );
  t.is(diskSpace.deleteReserveBytes, 36 * mebibyte);
});

const noSpace = (): Error => Object.assign(new Error('no space'), { code: 'ENOSPC' });

test('a log segment whose loan another writer took gets a new loan at once, a few times', async (t) => {
  const { disk, diskSpace, fill } = await started();
  await fill();
  let thefts = 2;
  const create = async (): Promise<string> => {
    if (thefts-- <= 0) return 'segment';
    disk.freeBytes = 0;
    throw noSpace();
  };
  const space = segmentSpace('unused', diskSpace);
  t.is(await space.lend(mebibyte / 2, create), 'segment');
  thefts = Number.POSITIVE_INFINITY;
  await t.throwsAsync(space.lend(mebibyte / 2, create), { code: 'ENOSPC' });
  t.true(diskSpace.deleteReserveBytes > 30 * mebibyte, 'a writer that takes every loan does not get the whole reserve');
});

test('a batch waits after a loan was refused, and fails with all later ones after any other error', async (t) => {
  const broken = new Error('EIO: i/o error, ftruncate');
  const errors = [noSpace(), broken];
  const lend = <T>(_bytes: number, write: () => Promise<T>): Promise<T> =>
    errors.length > 0 ? Promise.reject(errors.shift()) : write();
  const engine = new DiskSpaceWaitingEngine(memoryEngine(setImmediate), systemClock, () => false, {
    canLend: () => true,
    lend,
  });
  await engine.open();
  const outcomes: unknown[] = [];
  const write = async (key: string): Promise<void> => {
    outcomes.push(await writeChanges(engine, [[key, 'value']]).catch((error: unknown) => error));
  };
  const first = write('first');
  await nextTurn();
  t.deepEqual(outcomes, []);
  engine.writeNext();
  await nextTurn();
  await Promise.all([write('second'), first]);
  t.deepEqual(outcomes, [broken, broken]);
  t.deepEqual(await getValues(engine, ['first', 'second']), [undefined, undefined]);
});

test('writes that the engine has yet to store count as used space', async (t) => {
  const { disk, diskSpace } = await started();
  disk.freeBytes = 40 * mebibyte;
  await diskSpace.checkNow();
  t.false(diskSpace.isFull);
  diskSpace.backlogBytes = () => 40 * mebibyte;
  await diskSpace.checkNow();
  t.true(diskSpace.isFull);
});
