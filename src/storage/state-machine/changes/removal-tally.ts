/**
 * Counts the removal records that a replica holds for one shard. Each replica derives the count; it is neither logged
 * nor stored.
 */

export type RemovalLimits = {
  readonly maxRecords: number;
  /** The maximum size of the records, including their engine keys. */
  readonly maxBytes: number;
};

export const defaultRemovalLimits: RemovalLimits = { maxRecords: 100_000, maxBytes: 8 * 1024 * 1024 };
/** The records that an incremental backup will need may exceed both limits by this factor. */
const backupLimitFactor = 10;
/** A trim is due whenever this fraction of a limit has been added. */
const trimFraction = 1 / 16;

export class RemovalTally {
  /** Until the records in the engine are counted, `records` and `bytes` cover only newly added ones. */
  hasCountedEngineRecords = false;
  records = 0;
  bytes = 0;
  /** The engine has no record below this revision. A trim starts here, and so skips the engine's tombstones. */
  firstRevision = 1;
  /** Resolves when the child of a split has copied the records from before the split, or has given up doing so. */
  copyFromParentPromise: Promise<void> | undefined;
  private addedRecords = 0;
  private addedBytes = 0;

  constructor(private readonly limits: RemovalLimits) {}

  /** Returns whether a trim is due. */
  add(bytes: number): boolean {
    const { maxRecords, maxBytes } = this.limits;
    this.records++;
    this.bytes += bytes;
    this.addedBytes += bytes;
    if (++this.addedRecords < trimFraction * maxRecords && this.addedBytes < trimFraction * maxBytes) return false;
    this.addedRecords = 0;
    this.addedBytes = 0;
    return true;
  }

  remove(bytes: number): void {
    this.records--;
    this.bytes -= bytes;
  }

  /** Whether the oldest record must be removed regardless of its age. */
  isOverLimit(isNeededByBackup: boolean): boolean {
    const factor = isNeededByBackup ? backupLimitFactor : 1;
    return this.records > factor * this.limits.maxRecords || this.bytes > factor * this.limits.maxBytes;
  }
}
