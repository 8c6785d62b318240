/**
 * Of which shards the engine no longer holds what was written to it, as far as anybody noticed. What is wrong stays wrong until the
 * shard's state is replaced as a whole.
 */
import type { ShardId } from '../../../base/index.js';

export class DamagedShards {
  private readonly reasons = new Map<ShardId, string>();
  /** What is wrong with the ordered index, which is one for all shards of the node and follows from their data; undefined: nothing. */
  index: string | undefined;
  /** What did not read as it was written, since the start. */
  found = 0;
  /** Told of each shard once, in the middle of whatever found it. */
  onDamaged: (shardId: ShardId, reason: string) => void = () => {};

  /** Told once. */
  onDamagedIndex: (reason: string) => void = () => {};

  noteIndex(reason: string): void {
    this.found++;
    if (this.index !== undefined) return;
    this.index = reason;
    this.onDamagedIndex(reason);
  }

  note(shardId: ShardId, reason: string): void {
    this.found++;
    if (this.reasons.has(shardId)) return;
    this.reasons.set(shardId, reason);
    this.onDamaged(shardId, reason);
  }

  known(): Iterable<readonly [ShardId, string]> {
    return this.reasons;
  }

  /** What was found first; undefined: nothing is known to be wrong. */
  reasonOf(shardId: ShardId): string | undefined {
    return this.reasons.get(shardId);
  }

  /** The shard's state is another one now. */
  forget(shardId: ShardId): void {
    this.reasons.delete(shardId);
  }
}
