/** Goal: an engine that met ENOSPC is reopened once the disk has space, even if it never recovers by itself. Method: a fake disk and clock. */
import test from '#ava';
import type { Clock } from '../../../../../src/base/index.js';
import { withFullDiskHandling } from '../../../../../src/kvd/daemon/data-directory/full-disk-engine.js';
import { DeleteReserve, DiskSpaceMonitor } from '../../../../../src/node/multiraft/index.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { inDirectory } from '../../../../support/temporary-directory.js';
import { until } from '../../../../support/until.js';

const gibibyte = 1024 ** 3;

test('an engine that permanently refuses writes is reopened on a disk with free space', (t) =>
  inDirectory('engine-room', async (directory) => {
    let nowMs = 0;
    const clock = { nowMs: () => nowMs } as Clock;
    const nothing = async (): Promise<void> => {};
    const diskSpace = new DiskSpaceMonitor({
      clock,
      logger: silentLogger,
      readSpace: async () => ({ freeBytes: gibibyte, sizeBytes: 2 * gibibyte }),
      ballast: { allocatedBytes: 0, allocate: nothing, release: nothing },
      deleteReserve: new DeleteReserve({ allocatedBytes: 0, resize: nothing }, async () => gibibyte),
      reserveBytes: undefined,
    });
    let [tries, reopenings] = [0, 0];
    const recover = async (): Promise<boolean> => {
      tries++;
      return false;
    };
    const engine = Object.assign(memoryEngine(), { recover });
    const restartNode = (): void => void reopenings++;
    withFullDiskHandling(engine, {
      clock,
      logger: silentLogger,
      diskSpace,
      directory,
      restartNode,
    }).hasHitFullDisk = true;
    await until('the engine is reopened, or asked again and again', async () => {
      nowMs += 10_000;
      await diskSpace.checkNow();
      return reopenings > 0 || tries > 4;
    });
    t.is(reopenings, 1);
  }));
