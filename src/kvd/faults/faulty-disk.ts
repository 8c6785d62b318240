/**
 * A disk that is full or slow while the corresponding fault is active.
 *
 * It is full as a real disk is for preallocated files: new files are refused, while writes to existing ones succeed.
 * The log therefore stops only when its current segment, and any preallocated next one, are used up.
 *
 * Invariants:
 * 1. No write is reported as durable before it is. A delay only comes on top of that.
 * 2. A file's writes are reported in the order in which they were issued, because there is only one at a time.
 * 3. Writes that a fault delays are released when the fault ends.
 */
import { constants } from 'node:os';
import type { Clock, Timer } from '../../base/index.js';
import type { Disk, DiskFile } from '../../storage/wal/index.js';
import type { ActiveFaults } from './active-faults.js';

/** A write that is durable and not yet reported. */
type DelayedWrite = { readonly sinceMs: number; readonly report: () => void; timer: Timer | undefined };

class WriteDelayer {
  private readonly delayedWrites = new Set<DelayedWrite>();

  constructor(
    private readonly clock: Clock,
    private readonly faults: ActiveFaults,
  ) {
    faults.onChange(() => {
      for (const write of this.delayedWrites) this.scheduleReport(write);
    });
  }

  /** Calls `report` once the currently configured delay has passed. */
  delay(report: () => void): void {
    if (this.faults.writeDelayMs === 0) {
      report();
      return;
    }
    this.faults.delayedWrites++;
    const write: DelayedWrite = { sinceMs: this.clock.nowMs(), report, timer: undefined };
    this.delayedWrites.add(write);
    this.scheduleReport(write);
  }

  private scheduleReport(write: DelayedWrite): void {
    write.timer?.cancel();
    const remainingMs = write.sinceMs + this.faults.writeDelayMs - this.clock.nowMs();
    write.timer = this.clock.after(Math.max(0, remainingMs), () => {
      this.delayedWrites.delete(write);
      write.report();
    });
  }
}

const withWriteDelay = (file: DiskFile, delayer: WriteDelayer): DiskFile => ({
  path: file.path,
  writeDurably: (chunks, position, callback) =>
    file.writeDurably(chunks, position, (error) => delayer.delay(() => callback(error))),
  read: (position, length, into) => file.read(position, length, into),
  sizeBytes: () => file.sizeBytes(),
  truncate: (sizeBytes) => file.truncate(sizeBytes),
  close: () => file.close(),
});

export function faultyDisk(disk: Disk, faults: ActiveFaults, clock: Clock): Disk {
  const delayer = new WriteDelayer(clock, faults);
  return {
    makeDirectory: (path) => disk.makeDirectory(path),
    list: (path) => disk.list(path),
    async create(path, sizeBytes) {
      if (faults.isDiskFull) {
        faults.refusedWrites++;
        throw noSpaceError();
      }
      return withWriteDelay(await disk.create(path, sizeBytes), delayer);
    },
    open: async (path) => withWriteDelay(await disk.open(path), delayer),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
  };
}

/** The exact error with which Node.js's own `write` fails. */
const noSpaceError = (): NodeJS.ErrnoException =>
  Object.assign(new Error('ENOSPC: no space left on device, write'), {
    errno: -constants.errno.ENOSPC,
    code: 'ENOSPC',
    syscall: 'write',
  });
