/**
 * The most recent versions of one ordered bucket, in memory. A watcher that keeps up gets every change from here, even
 * those that the history no longer retains.
 *
 * Invariant: the tail has every version that it was given with a revision above `after`.
 */
import { lowerBound } from '../../../base/index.js';
import type { KeyVersion } from '../../../protocol/wire/index.js';

/** The approximate memory of a version, and a bound for its encoded size, without its key and value. */
const versionOverheadBytes = 200;

export const bytesOfVersion = ({ key, value }: KeyVersion): number => versionOverheadBytes + key.length + value.length;

export class VersionTail {
  private versions: KeyVersion[] = [];
  bytes = 0;

  constructor(public after: number) {}

  add(version: KeyVersion): void {
    this.versions.push(version);
    this.bytes += bytesOfVersion(version);
  }

  /** Above `maxBytes`, drops the oldest versions until half of that is left, so that it seldom has to copy the list. */
  trim(maxBytes: number): void {
    if (this.bytes <= maxBytes) return;
    let count = 0;
    for (const version of this.versions) {
      if (this.bytes <= maxBytes / 2) break;
      this.bytes -= bytesOfVersion(version);
      this.after = version.revision;
      count++;
    }
    this.versions = this.versions.slice(count);
  }

  /**
   * The wanted versions above `after`, up to the limits and at least one. `cutAt` is the last revision that they cover, if
   * more are left. Undefined if the tail does not reach back that far.
   */
  since(
    after: number,
    isWanted: (key: Buffer) => boolean,
    limits: { readonly maxBytes: number; readonly maxCount: number },
  ): { readonly versions: readonly KeyVersion[]; readonly cutAt?: number } | undefined {
    if (after < this.after) return undefined;
    const all = this.versions;
    const versions: KeyVersion[] = [];
    let bytes = 0;
    for (let at = lowerBound(all, ({ revision }) => revision <= after); at < all.length; at++) {
      const version = all[at] as KeyVersion;
      if (!isWanted(version.key)) continue;
      bytes += bytesOfVersion(version);
      const isFull = versions.length >= limits.maxCount || (bytes > limits.maxBytes && versions.length > 0);
      if (isFull) return { versions, cutAt: version.revision - 1 };
      versions.push(version);
    }
    return { versions };
  }
}
