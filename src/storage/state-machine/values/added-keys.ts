/**
 * The keys whose ordered index entries are not in the engine yet, for scans to merge with the index. They are a small
 * part of the pending changes: a key that is overwritten or deleted is already in the index, and a scan learns of the
 * change when it reads the value.
 *
 * Keys are Latin-1 strings, which sort like their bytes.
 */
import { type BucketId, lowerBound } from '../../../base/index.js';

/** A bucket's keys are sorted on demand. Most of them are already in order by then, which V8's sort exploits. */
export class UnindexedKeys {
  private readonly buckets = new Map<BucketId, { readonly keys: string[]; isSorted: boolean }>();

  get isEmpty(): boolean {
    return this.buckets.size === 0;
  }

  add(bucketId: BucketId, key: string): void {
    const bucket = this.buckets.get(bucketId);
    if (bucket === undefined) this.buckets.set(bucketId, { keys: [key], isSorted: true });
    else {
      bucket.keys.push(key);
      bucket.isSorted = false;
    }
  }

  /**
   * The bucket's keys in order, possibly with duplicates. The caller must not keep the array, because later keys are
   * added to it.
   */
  sortedKeys(bucketId: BucketId): readonly string[] {
    const bucket = this.buckets.get(bucketId);
    if (bucket === undefined) return noKeys;
    if (!bucket.isSorted) bucket.keys.sort();
    bucket.isSorted = true;
    return bucket.keys;
  }
}

const noKeys: readonly string[] = [];

/** The index of the first key that is not below `bound`. */
const firstIndexAtLeast = (keys: readonly string[], bound: string): number => lowerBound(keys, (key) => key < bound);

/**
 * Merges the keys of a range from several sorted arrays, without duplicates, in either direction. It works on copies of
 * the arrays.
 */
export class UnindexedKeysCursor {
  private readonly lists: readonly string[][];

  /** `end` is exclusive. If it is undefined, the range has no upper bound. */
  constructor(
    sources: readonly (readonly string[])[],
    firstKey: string,
    end: string | undefined,
    private readonly reverse: boolean,
  ) {
    this.lists = sources
      .map((keys) =>
        keys.slice(firstIndexAtLeast(keys, firstKey), end === undefined ? keys.length : firstIndexAtLeast(keys, end)),
      )
      .filter((keys) => keys.length > 0);
    // The next key is at the end of each list.
    if (!reverse) for (const keys of this.lists) keys.reverse();
  }

  /** Whether `a` comes before `b` in the cursor's order. */
  precedes(a: string, b: string): boolean {
    return this.reverse ? a > b : a < b;
  }

  /** The next key, or undefined at the end. */
  peek(): string | undefined {
    let nextKey: string | undefined;
    for (const keys of this.lists) {
      const head = keys[keys.length - 1];
      if (head !== undefined && (nextKey === undefined || this.precedes(head, nextKey))) nextKey = head;
    }
    return nextKey;
  }

  /** Advances past the next key in all lists. */
  skip(key: string): void {
    for (const keys of this.lists) while (keys[keys.length - 1] === key) keys.pop();
  }
}
