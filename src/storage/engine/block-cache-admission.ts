/**
 * Decides whether a lookup puts the blocks that it reads into the block cache. Values are stored by the hash of their key,
 * so those of a scan or a batch lie in a block each. If the tree is far larger than the cache, such a block is evicted
 * before its next use, and caching it only costs time. Hot values are in the value cache.
 */

const minTreeToCacheRatio = 16;
/** This many keys are rarely in order by chance. Shorter lookups are always cached. */
const sampledKeys = 6;
/** Reading the tree's size takes the engine's mutex. */
const lookupsPerMeasurement = 1024;

/** Sorted keys are probably neighbours, and share blocks. */
function beginsSorted(keys: readonly Buffer[]): boolean {
  const orderAt = (index: number): number => Buffer.compare(keys[index - 1] as Buffer, keys[index] as Buffer);
  const order = orderAt(1);
  for (let index = 2; index < sampledKeys; index++) if (orderAt(index) !== order) return false;
  return true;
}

export class BlockCacheAdmission {
  private isTreeLarge = false;
  private lookupCount = 0;

  constructor(
    private readonly cacheBytes: number,
    private readonly treeBytes: () => number,
  ) {}

  admits(keys: readonly Buffer[]): boolean {
    if (keys.length < sampledKeys) return true;
    if (this.lookupCount++ % lookupsPerMeasurement === 0)
      this.isTreeLarge = this.treeBytes() >= minTreeToCacheRatio * this.cacheBytes;
    return !this.isTreeLarge || beginsSorted(keys);
  }
}
