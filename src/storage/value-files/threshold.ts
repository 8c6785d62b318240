/**
 * Decides from which size on values go to value files. The larger the tree, the more often compactions rewrite each of its
 * bytes, so a large tree also gives up small values. A small tree keeps them, because garbage collection costs a lookup for each
 * value, which is more than its few compactions do.
 */
import type { Engine } from '../engine/index.js';
import type { ValueLimits } from './options.js';

/** Listing the tree's files takes time, so it is repeated only after this share of `largeTreeBytes` has been written. */
const remeasureAfterShare = 1 / 8;
/** The tree keeps the key in any case, so a value must be this many times as long to be worth a second copy of the key. */
const minValueToKeyRatio = 2;

export class SeparationThreshold {
  private isTreeLarge = false;
  private bytesUntilMeasured = 0;

  /** `hasTooMuchGarbage` tells whether garbage collection is due or under way. */
  constructor(
    private readonly tree: Pick<Engine, 'tables'>,
    private readonly limits: ValueLimits,
    private readonly hasTooMuchGarbage: () => boolean,
  ) {}

  /**
   * Whether a value that is being written is large enough for a value file. While garbage is being collected, small values stay in
   * the tree: their writers would otherwise have to wait for a collector that is slowest with just such values.
   */
  shouldSeparate(keyBytes: number, valueBytes: number): boolean {
    const { minSeparatedBytes, largeTreeMinSeparatedBytes } = this.limits;
    if (valueBytes >= minSeparatedBytes) return true;
    if (valueBytes < largeTreeMinSeparatedBytes || valueBytes < minValueToKeyRatio * keyBytes) return false;
    this.bytesUntilMeasured -= valueBytes;
    if (this.bytesUntilMeasured < 0) this.measureTree();
    return this.isTreeLarge && !this.hasTooMuchGarbage();
  }

  private measureTree(): void {
    const { largeTreeBytes } = this.limits;
    this.bytesUntilMeasured = largeTreeBytes * remeasureAfterShare;
    try {
      // Level 0 is left out, because overwrites fill it however little data there is.
      const compactedTables = this.tree.tables().filter(({ isCompacted }) => isCompacted);
      this.isTreeLarge = compactedTables.reduce((sum, { bytes }) => sum + bytes, 0) >= largeTreeBytes;
    } catch {
      // The tree has been closed. The batch reports that when it is written.
    }
  }
}
