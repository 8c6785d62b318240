/** How much work one page of a scan or find may do, however little it finds. */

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
    private readonly turn?: { readonly isSpent: boolean },
  ) {}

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
