/** How many removal records a replica holds of one shard. It is derived on each replica, and is in no log and on no disk. */

export type RemovalLimits = {
  readonly maxRecords: number;
  /** Of the records with their keys in the engine. */
  readonly maxBytes: number;
};

export const defaultRemovalLimits: RemovalLimits = { maxRecords: 100_000, maxBytes: 8 * 1024 * 1024 };
/** The records that an incremental backup will ask for may exceed both limits by this factor. */
const backupFactor = 10;
/** A trim is due whenever this part of a limit has been added. */
const partPerTrim = 1 / 16;

export class RemovalTally {
  /** Until the records in the engine are counted, both figures cover only those that were added. */
  isCounted = false;
  records = 0;
  bytes = 0;
  /** The engine has no record below this revision. A trim begins here, and so skips the engine's marks of deleted keys. */
  firstRevision = 1;
  /** Resolves when the new half of a split has the records from before the split, or has given them up. */
  inheriting: Promise<void> | undefined;
  private addedRecords = 0;
  private addedBytes = 0;

  constructor(private readonly limits: RemovalLimits) {}

  /** Returns whether a trim is due. */
  add(bytes: number): boolean {
    const { maxRecords, maxBytes } = this.limits;
    this.records++;
    this.bytes += bytes;
    this.addedBytes += bytes;
    if (++this.addedRecords < partPerTrim * maxRecords && this.addedBytes < partPerTrim * maxBytes) return false;
    this.addedRecords = 0;
    this.addedBytes = 0;
    return true;
  }

  remove(bytes: number): void {
    this.records--;
    this.bytes -= bytes;
  }

  /** Whether the oldest record has to go, however young it is. */
  isOverLimit(isNeededByBackup: boolean): boolean {
    const factor = isNeededByBackup ? backupFactor : 1;
    return this.records > factor * this.limits.maxRecords || this.bytes > factor * this.limits.maxBytes;
  }
}
