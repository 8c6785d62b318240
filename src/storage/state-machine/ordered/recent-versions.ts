/** The tails of the ordered buckets that are being read from this node. Others cost no memory and no copy. */
import { userKeyOf } from '../../../base/index.js';
import type { KeyName, Version } from '../../../protocol/wire/index.js';
import { Mark, traitsOf } from '../../../protocol/wire/index.js';
import type { ShardState } from '../shards/shard-state.js';
import { VersionTail } from './version-tail.js';

const maxBytesOfBucket = 4 * 1024 * 1024;
const maxBytesOfAll = 16 * 1024 * 1024;
/** A tail is dropped when it has not been read for this long. */
const keptMs = 60_000;

/** A tail belongs to one state of the shard: after a snapshot or a split, it has missed versions. */
type Held = { readonly shard: ShardState; readonly tail: VersionTail; readMs: number };

export class RecentVersions {
  private readonly held = new Map<KeyName['bucketId'], Held>();

  /** Starts the tail at the bucket's newest revision if there is none. */
  tailOf(shard: ShardState, bucketId: KeyName['bucketId'], nowMs: number): VersionTail {
    let held = this.held.get(bucketId);
    if (held?.shard !== shard) {
      held = { shard, tail: new VersionTail(shard.heads.of(bucketId)?.revision ?? 0), readMs: nowMs };
      this.held.set(bucketId, held);
    }
    held.readMs = nowMs;
    return held.tail;
  }

  /** Copies the key and the value, which are views of a log entry. */
  note(shard: ShardState, { bucketId, key }: KeyName, version: Version, expiresAtMs: number, isLeased: boolean): void {
    const held = this.held.get(bucketId);
    if (held?.shard !== shard) return;
    const { revision, writtenAtMs, kind, mark = Mark.Plain, value } = version;
    const userKey = userKeyOf(key);
    // `Buffer.concat` would take a slice of Node's pool, and each slice keeps 8 KiB alive.
    const bytes = Buffer.allocUnsafeSlow(userKey.length + value.length);
    value.copy(bytes, userKey.copy(bytes));
    held.tail.add({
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
    held.tail.trim(Math.min(maxBytesOfBucket, maxBytesOfAll / this.held.size));
  }

  /** For a change that is not a new version, such as a restore. */
  forget(bucketId: KeyName['bucketId']): void {
    this.held.delete(bucketId);
  }

  /** Called periodically. */
  sweep(nowMs: number): void {
    for (const [bucketId, { tail, readMs }] of this.held) {
      if (nowMs - readMs > keptMs) this.held.delete(bucketId);
      else tail.trim(maxBytesOfAll / this.held.size);
    }
  }
}
