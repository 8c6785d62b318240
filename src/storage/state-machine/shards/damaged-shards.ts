/**
 * Tracks the shards in which damaged data has been found. A shard counts as damaged until its whole state is replaced.
 */
import type { ShardId } from '../../../base/index.js';

export class DamagedShards {
  private readonly reasons = new Map<ShardId, string>();
  /** Describes the damage to the node's indexes, if any. They are shared by all shards, and derived from their data. */
  index: string | undefined;
  /** How often damage was found since the start. */
  found = 0;
  /** Called once per shard, synchronously from the code that found the damage. */
  onDamaged: (shardId: ShardId, reason: string) => void = () => {};

  /** Called once. */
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

  /** The first damage found in the shard, or undefined if none is known. */
  reasonOf(shardId: ShardId): string | undefined {
    return this.reasons.get(shardId);
  }

  /** Called when the shard's state has been replaced. */
  forget(shardId: ShardId): void {
    this.reasons.delete(shardId);
  }
}
