/**
 * Tracks the shards in which damaged data has been found. A shard counts as damaged until its whole state is replaced.
 */
import { isFileLimitError, type ShardId } from '../../../base/index.js';

export class DamagedShards {
  private readonly reasons = new Map<ShardId, string>();
  /** Describes the damage to the node's indexes, if any. They are shared by all shards, and derived from their data. */
  indexDamage: string | undefined;
  /** How often damage was found since the start. */
  damageCount = 0;
  /** Called once per shard, synchronously from the code that found the damage. */
  onDamaged: (shardId: ShardId, reason: string) => void = () => {};

  /** Called once. */
  onDamagedIndex: (reason: string) => void = () => {};

  /** `onFailure` ends the node. */
  constructor(private readonly onFailure: (error: Error) => void) {}

  /** Data that cannot be opened for lack of descriptors is intact, and must not be discarded. The node ends as after a failed write. */
  private failIfFileLimit(reason: string): boolean {
    if (!isFileLimitError(reason)) return false;
    this.onFailure(new Error(reason));
    return true;
  }

  markIndexDamaged(reason: string): void {
    if (this.failIfFileLimit(reason)) return;
    this.damageCount++;
    if (this.indexDamage !== undefined) return;
    this.indexDamage = reason;
    this.onDamagedIndex(reason);
  }

  markDamaged(shardId: ShardId, reason: string): void {
    if (this.failIfFileLimit(reason)) return;
    this.damageCount++;
    if (this.reasons.has(shardId)) return;
    this.reasons.set(shardId, reason);
    this.onDamaged(shardId, reason);
  }

  /** Called when the store closes. Reads that outlive it fail only because the engine is closed. */
  stopReporting(): void {
    this.onDamaged = () => {};
    this.onDamagedIndex = () => {};
  }

  entries(): Iterable<readonly [ShardId, string]> {
    return this.reasons;
  }

  /** The first damage found in the shard, or undefined if none is known. */
  reasonOf(shardId: ShardId): string | undefined {
    return this.reasons.get(shardId);
  }

  /** Called when the shard's state has been replaced. */
  clearDamage(shardId: ShardId): void {
    this.reasons.delete(shardId);
  }
}
