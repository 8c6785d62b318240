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
type Held = { readonly sinceMs: number; readonly report: () => void; timer: Timer | undefined };

class Delays {
  private readonly held = new Set<Held>();

  constructor(
    private readonly clock: Clock,
    private readonly faults: ActiveFaults,
  ) {
    faults.onChange(() => {
      for (const one of this.held) this.arm(one);
    });
  }

  /** Calls `report` once the currently configured delay has passed. */
  hold(report: () => void): void {
    if (this.faults.writeDelayMs === 0) {
      report();
      return;
    }
    this.faults.delayedWrites++;
    const one: Held = { sinceMs: this.clock.nowMs(), report, timer: undefined };
    this.held.add(one);
    this.arm(one);
  }

  private arm(one: Held): void {
    one.timer?.cancel();
    const leftMs = one.sinceMs + this.faults.writeDelayMs - this.clock.nowMs();
    one.timer = this.clock.after(Math.max(0, leftMs), () => {
      this.held.delete(one);
      one.report();
    });
  }
}

const slowed = (file: DiskFile, delays: Delays): DiskFile => ({
  path: file.path,
  writeDurably: (chunks, position, callback) =>
    file.writeDurably(chunks, position, (error) => delays.hold(() => callback(error))),
  read: (position, length, into) => file.read(position, length, into),
  sizeBytes: () => file.sizeBytes(),
  truncate: (sizeBytes) => file.truncate(sizeBytes),
  close: () => file.close(),
});

export function faultyDisk(disk: Disk, faults: ActiveFaults, clock: Clock): Disk {
  const delays = new Delays(clock, faults);
  return {
    makeDirectory: (path) => disk.makeDirectory(path),
    list: (path) => disk.list(path),
    async create(path, sizeBytes) {
      if (faults.isDiskFull) {
        faults.refusedWrites++;
        throw noSpace();
      }
      return slowed(await disk.create(path, sizeBytes), delays);
    },
    open: async (path) => slowed(await disk.open(path), delays),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
  };
}

/** The exact error with which Node.js's own `write` fails. */
const noSpace = (): NodeJS.ErrnoException =>
  Object.assign(new Error('ENOSPC: no space left on device, write'), {
    errno: -constants.errno.ENOSPC,
    code: 'ENOSPC',
    syscall: 'write',
  });
