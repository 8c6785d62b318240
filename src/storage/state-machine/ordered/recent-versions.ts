/** The tails of the ordered buckets that are being read from this node. Others cost no memory and no copy. */
import { userKeyOf } from '../../../base/index.js';
import type { KeyName, Version } from '../../../protocol/wire/index.js';
import { Mark, traitsOf } from '../../../protocol/wire/index.js';
import type { ShardState } from '../shards/shard-state.js';
import { VersionTail } from './version-tail.js';

const maxBytesPerBucket = 4 * 1024 * 1024;
const maxTotalBytes = 16 * 1024 * 1024;
/** A tail is dropped when it has not been read for this long. */
const maxIdleMs = 60_000;

/** A tail belongs to one state of the shard: after a snapshot or a split, it has missed versions. */
type TrackedTail = { readonly shard: ShardState; readonly tail: VersionTail; lastReadMs: number };

export class RecentVersions {
  private readonly tails = new Map<KeyName['bucketId'], TrackedTail>();

  /** Starts the tail at the bucket's newest revision if there is none. */
  tailOf(shard: ShardState, bucketId: KeyName['bucketId'], nowMs: number): VersionTail {
    let tracked = this.tails.get(bucketId);
    if (tracked?.shard !== shard) {
      tracked = { shard, tail: new VersionTail(shard.bucketHeads.headOf(bucketId)?.revision ?? 0), lastReadMs: nowMs };
      this.tails.set(bucketId, tracked);
    }
    tracked.lastReadMs = nowMs;
    return tracked.tail;
  }

  /** Copies the key and the value, which are views of a log entry. */
  addVersion(
    shard: ShardState,
    { bucketId, key }: KeyName,
    version: Version,
    expiresAtMs: number,
    isLeased: boolean,
  ): void {
    const tracked = this.tails.get(bucketId);
    if (tracked?.shard !== shard) return;
    const { revision, writtenAtMs, kind, mark = Mark.Plain, value } = version;
    const userKey = userKeyOf(key);
    // `Buffer.concat` would take a slice of Node's pool, and each slice keeps 8 KiB alive.
    const bytes = Buffer.allocUnsafeSlow(userKey.length + value.length);
    value.copy(bytes, userKey.copy(bytes));
    tracked.tail.add({
      revision,
      writtenAtMs,
      kind,
      mark,
      expiresAtMs,
      isLeased,
      isSuperseded: false,
      key: bytes.subarray(0, userKey.length),
      value: bytes.subarray(userKey.length),
      valueBytes: value.length,
      ...traitsOf(version),
    });
    tracked.tail.trim(Math.min(maxBytesPerBucket, maxTotalBytes / this.tails.size));
  }

  /** For a change that is not a new version, such as a restore. */
  dropTail(bucketId: KeyName['bucketId']): void {
    this.tails.delete(bucketId);
  }

  /** Called periodically. */
  sweep(nowMs: number): void {
    for (const [bucketId, { tail, lastReadMs }] of this.tails) {
      if (nowMs - lastReadMs > maxIdleMs) this.tails.delete(bucketId);
      else tail.trim(maxTotalBytes / this.tails.size);
    }
  }
}
