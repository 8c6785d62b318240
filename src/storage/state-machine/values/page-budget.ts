/** How much work one page of a scan or find may do, however little it finds. */
import type { WorkTurn } from '../../../base/index.js';

/** Names that are worked on before the event loop gets a turn. */
export const maxSliceKeys = 256;
/** The same while other pages wait: every point operation then waits for a slice. */
const maxSharedSliceKeys = 64;

export type PageLimits = {
  /** Entries of an index that are looked at, wanted or not. */
  readonly maxEntries: number;
  /** Stored values that are read, with their older versions. */
  readonly maxReadBytes: number;
};

export const usualPageLimits: PageLimits = { maxEntries: 20_000, maxReadBytes: 4 * 1024 * 1024 };

/** A page stops at the first slice after which its budget is spent, so it always makes progress. */
export class PageBudget {
  private entries = 0;
  private readBytes = 0;

  /** `turn` says when the page's time is over. */
  constructor(
    private readonly limits: PageLimits = usualPageLimits,
    private readonly turn?: Pick<WorkTurn, 'isSpent' | 'isShared'>,
  ) {}

  get sliceKeys(): number {
    return this.turn?.isShared === true ? maxSharedSliceKeys : maxSliceKeys;
  }

  noteEntries(count: number): void {
    this.entries += count;
  }

  noteRead(bytes: number): void {
    this.readBytes += bytes;
  }

  isSpent(): boolean {
    const { maxEntries, maxReadBytes } = this.limits;
    return this.entries >= maxEntries || this.readBytes >= maxReadBytes || this.turn?.isSpent === true;
  }
}
