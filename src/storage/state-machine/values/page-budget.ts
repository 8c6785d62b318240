/** Limits the work for one page of a scan or find, however few results it yields. */
import type { WorkTurn } from '../../../base/index.js';

/** The number of index entries that are processed before yielding to the event loop. */
export const maxSliceKeys = 256;
/** The slice size while other pages are waiting, because every point operation then waits for a slice. */
const maxContendedSliceKeys = 64;

export type PageWorkLimits = {
  /** The maximum number of index entries examined, whether or not they match. */
  readonly maxEntries: number;
  /** The maximum size of the stored values read, including their history. */
  readonly maxReadBytes: number;
};

export const defaultPageLimits: PageWorkLimits = { maxEntries: 20_000, maxReadBytes: 4 * 1024 * 1024 };

/** A page stops at the first slice after which its budget is spent, so it always makes progress. */
export class PageBudget {
  private examinedEntryCount = 0;
  private readBytes = 0;

  /** `turn` tells when the page's time slice is used up. */
  constructor(
    private readonly limits: PageWorkLimits = defaultPageLimits,
    private readonly turn?: Pick<WorkTurn, 'shouldYield' | 'hasWaiters'>,
  ) {}

  get sliceKeys(): number {
    return this.turn?.hasWaiters === true ? maxContendedSliceKeys : maxSliceKeys;
  }

  addExaminedEntries(count: number): void {
    this.examinedEntryCount += count;
  }

  addReadBytes(bytes: number): void {
    this.readBytes += bytes;
  }

  isSpent(): boolean {
    const { maxEntries, maxReadBytes } = this.limits;
    return this.examinedEntryCount >= maxEntries || this.readBytes >= maxReadBytes || this.turn?.shouldYield === true;
  }
}
