import test from '#ava';
import type { Clock, Logger } from '../../../src/base/index.js';
import { DiskRoom } from '../../../src/host/disks/disk-room.js';

const mebibyte = 1024 * 1024;
const ignore = (): void => undefined;

for (const sizeMebibytes of [64, 500, 100_000]) {
  test(`the engine can apply deletes after another program fills a disk of ${sizeMebibytes} MiB`, async (t) => {
    const sizeBytes = sizeMebibytes * mebibyte;
    let freeBytes = sizeBytes;
    const ballast = {
      heldBytes: 0,
      async take(bytes: number): Promise<void> {
        freeBytes -= bytes;
        ballast.heldBytes = bytes;
      },
      async giveBack(): Promise<void> {
        freeBytes += ballast.heldBytes;
        ballast.heldBytes = 0;
      },
    };
    const room = new DiskRoom({
      clock: { after: () => ({ cancel: ignore }) } as unknown as Clock,
      logger: { warn: ignore, error: ignore } as unknown as Logger,
      space: async () => ({ freeBytes, sizeBytes }),
      ballast,
      reserveBytes: undefined,
    });
    await room.start();
    for (const leftMebibytes of [0, 4, 20]) {
      freeBytes = sizeBytes;
      await room.look();
      freeBytes = leftMebibytes * mebibyte;
      await room.look();
      t.true(room.hasEngineRoom, `${leftMebibytes} MiB left`);
    }
  });
}
