/**
 * The most recent versions of one ordered bucket, in memory. A watcher that keeps up gets every change from here, even
 * those that the history no longer retains.
 *
 * Invariant: the tail has every version that it was given with a revision above `afterRevision`.
 */
import { lowerBound } from '../../../base/index.js';
import type { OrderedKeyVersion } from '../../../protocol/wire/index.js';

/** The approximate memory of a version, and a bound for its encoded size, without its key and value. */
const versionOverheadBytes = 200;

export const bytesOfVersion = ({ key, value }: OrderedKeyVersion): number =>
  versionOverheadBytes + key.length + value.length;

export class VersionTail {
  private versions: OrderedKeyVersion[] = [];
  bytes = 0;

  constructor(public afterRevision: number) {}

  add(version: OrderedKeyVersion): void {
    this.versions.push(version);
    this.bytes += bytesOfVersion(version);
  }

  /** Above `maxBytes`, drops the oldest versions until half of that is left, so that it seldom has to copy the list. */
  trim(maxBytes: number): void {
    if (this.bytes <= maxBytes) return;
    let droppedCount = 0;
    for (const version of this.versions) {
      if (this.bytes <= maxBytes / 2) break;
      this.bytes -= bytesOfVersion(version);
      this.afterRevision = version.revision;
      droppedCount++;
    }
    this.versions = this.versions.slice(droppedCount);
  }

  /**
   * The wanted versions above `afterRevision`, up to the limits and at least one. `truncatedAtRevision` is the last revision that they cover, if
   * more are left. Undefined if the tail does not reach back that far.
   */
  versionsAfter(
    afterRevision: number,
    matchesKey: (key: Buffer) => boolean,
    limits: { readonly maxBytes: number; readonly maxCount: number },
  ): { readonly versions: readonly OrderedKeyVersion[]; readonly truncatedAtRevision?: number } | undefined {
    if (afterRevision < this.afterRevision) return undefined;
    const allVersions = this.versions;
    const versions: OrderedKeyVersion[] = [];
    let bytes = 0;
    for (let i = lowerBound(allVersions, ({ revision }) => revision <= afterRevision); i < allVersions.length; i++) {
      const version = allVersions[i] as OrderedKeyVersion;
      if (!matchesKey(version.key)) continue;
      bytes += bytesOfVersion(version);
      const isFull = versions.length >= limits.maxCount || (bytes > limits.maxBytes && versions.length > 0);
      if (isFull) return { versions, truncatedAtRevision: version.revision - 1 };
      versions.push(version);
    }
    return { versions };
  }
}
