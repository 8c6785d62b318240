/**
 * The checkpoints of this node's shards for backups. A checkpoint is taken at a barrier entry in the shard's log that
 * names this replica. A *cut* is the named point in time of one backup.
 *
 * Invariants:
 * 1. A checkpoint has the state after exactly that entry, whatever is applied meanwhile. Taking it does not block the
 *    shard.
 * 2. Checkpoints pin space in the engine, so they are bounded: at most `maxCuts` cuts are kept, and a cut is released
 *    after `maxIdleMs` without a request.
 */
import { type Clock, messageOf, type ShardId, type Timer, TokenBucket } from '../../../base/index.js';
import type { Barrier, CheckpointFacts } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import type { ChangeRing } from '../changes/change-ring.js';
import { isUnreadable } from '../records/isolated-reads.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { Checkpoint, type CheckpointPiece, type CheckpointQuery } from './checkpoint.js';

const maxCuts = 3;
/** Long enough for the backup tool to be restarted and to resume. */
const maxIdleMs = 300_000;
const idleCheckMs = 10_000;
const defaultBytesPerSecond = 32 * 1024 * 1024;

type Cut = { readonly copies: Map<ShardId, Checkpoint>; lastUsedMs: number };

export type CheckpointsParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly buckets: HeldBuckets;
  readonly damage: DamagedShards;
  readonly changes: ChangeRing;
  /** A counter that rises with foreground reads and writes. */
  readonly demand: () => number;
};

export class Checkpoints {
  private readonly cuts = new Map<string, Cut>();
  private readonly pace: TokenBucket;
  private timer: Timer | undefined;
  private isStopped = false;
  /** Returns the id of this node's replica of a shard. The host sets it. */
  replicaHere: (shardId: ShardId) => number | undefined = () => undefined;

  constructor(private readonly parts: CheckpointsParts) {
    this.pace = new TokenBucket(parts.clock, defaultBytesPerSecond);
  }

  /** Sets the maximum read rate of all checkpoints together. */
  setRate(bytesPerSecond: number): void {
    this.pace.setRate(bytesPerSecond);
  }

  /** Takes a checkpoint. Called right after the barrier entry is applied, and returns at once. */
  take(shard: ShardState, { cut, replicaId }: Barrier): void {
    const { engine, clock, pipeline, buckets, damage, changes, demand } = this.parts;
    const { shardId, arc, position, revision, timeMs } = shard;
    if (this.isStopped || this.replicaHere(shardId) !== replicaId || damage.reasonOf(shardId) !== undefined) return;
    const { copies } = this.cutNamed(cut);
    const head = { lastChange: shard.lastChange, revision };
    const place = shard.keptArc === undefined ? {} : { arcEnd: arc.end };
    const facts = { shardId, index: position.appliedIndex, term: position.appliedTerm, revision, timeMs, ...place };
    pipeline.whenWrittenAlone(shard, () => {
      if (this.isStopped || this.cuts.get(cut)?.copies !== copies) return;
      const bucketIds = buckets.of(position);
      void copies.get(shardId)?.close();
      copies.set(
        shardId,
        new Checkpoint({ engine, facts, arc, bucketIds, pace: this.pace, clock, demand, changes, head }),
      );
    });
  }

  private cutNamed(name: string): Cut {
    const known = this.cuts.get(name);
    if (known !== undefined) return known;
    const oldest = [...this.cuts].sort(([, one], [, other]) => one.lastUsedMs - other.lastUsedMs);
    for (const [other] of oldest.slice(0, Math.max(0, oldest.length + 1 - maxCuts))) this.release(other);
    const cut = { copies: new Map<ShardId, Checkpoint>(), lastUsedMs: this.parts.clock.nowMs() };
    this.cuts.set(name, cut);
    this.schedule();
    return cut;
  }

  private schedule(): void {
    if (this.timer !== undefined || this.cuts.size === 0) return;
    this.timer = this.parts.clock.after(idleCheckMs, () => {
      this.timer = undefined;
      const sinceMs = this.parts.clock.nowMs() - maxIdleMs;
      for (const [name, { lastUsedMs }] of [...this.cuts]) if (lastUsedMs < sinceMs) this.release(name);
      this.schedule();
    });
  }

  private asked(name: string): Cut | undefined {
    const cut = this.cuts.get(name);
    if (cut !== undefined) cut.lastUsedMs = this.parts.clock.nowMs();
    return cut;
  }

  /** The metadata of the checkpoints of a cut. See `Checkpoint.factsSince` for `base`. */
  of(cut: string, base?: string): Promise<readonly CheckpointFacts[]> {
    return Promise.all(Array.from(this.asked(cut)?.copies.values() ?? [], (copy) => copy.factsSince(base)));
  }

  /** Resolves to undefined if the checkpoint does not exist or was released. */
  async read(
    cut: string,
    shardId: ShardId,
    question: CheckpointQuery,
    maxBytes: number,
  ): Promise<CheckpointPiece | undefined> {
    const copy = this.asked(cut)?.copies.get(shardId);
    try {
      return await copy?.read(question, maxBytes);
    } catch (error) {
      if (isUnreadable(error)) this.parts.damage.note(shardId, messageOf(error));
      throw error;
    }
  }

  release(cut: string): void {
    const known = this.cuts.get(cut);
    this.cuts.delete(cut);
    if (this.cuts.size === 0) {
      this.timer?.cancel();
      this.timer = undefined;
    }
    for (const copy of known?.copies.values() ?? []) void copy.close();
  }

  /** Resolves once no checkpoint uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.timer?.cancel();
    this.pace.close();
    const copies = [...this.cuts.values()].flatMap((cut) => [...cut.copies.values()]);
    this.cuts.clear();
    await Promise.all(copies.map((copy) => copy.close()));
  }
}
