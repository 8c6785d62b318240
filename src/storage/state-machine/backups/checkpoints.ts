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
import {
  type Clock,
  type CoreGate,
  messageOf,
  PacerGroup,
  type ShardId,
  type Timer,
  TokenBucket,
} from '../../../base/index.js';
import type { Barrier, CheckpointFacts } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import type { ChangeRing } from '../changes/change-ring.js';
import { isUnreadable } from '../records/isolated-reads.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { LocalBuckets } from '../shards/local-buckets.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { Checkpoint, type CheckpointChunk, type CheckpointQuery } from './checkpoint.js';

const maxCuts = 3;
/** Long enough for the backup tool to be restarted and to resume. */
const maxIdleMs = 300_000;
const idleCheckMs = 10_000;
const defaultBytesPerSecond = 32 * 1024 * 1024;

type CutCheckpoints = { readonly checkpoints: Map<ShardId, Checkpoint>; lastUsedMs: number };

export type CheckpointsDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly buckets: LocalBuckets;
  readonly damagedShards: DamagedShards;
  readonly changeRing: ChangeRing;
  /** A counter that rises with foreground reads and writes. */
  readonly foregroundActivity: () => number;
  readonly coreGate: CoreGate | undefined;
};

export class Checkpoints {
  private readonly cuts = new Map<string, CutCheckpoints>();
  private readonly rateLimiter: TokenBucket;
  private timer: Timer | undefined;
  private readonly pacers: PacerGroup;
  private isStopped = false;
  /** Returns the id of this node's replica of a shard. The host sets it. */
  localReplicaId: (shardId: ShardId) => number | undefined = () => undefined;

  constructor(private readonly deps: CheckpointsDeps) {
    this.rateLimiter = new TokenBucket(deps.clock, defaultBytesPerSecond);
    this.pacers = new PacerGroup(deps.clock, 'backup', deps.foregroundActivity, deps.coreGate);
  }

  /** Sets the maximum read rate of all checkpoints together. */
  setRate(bytesPerSecond: number): void {
    this.rateLimiter.setRate(bytesPerSecond);
  }

  /** Takes a checkpoint. Called right after the barrier entry is applied, and returns at once. */
  takeCheckpoint(shard: ShardState, { cut, replicaId }: Barrier): void {
    const { engine, clock, pipeline, buckets, damagedShards, changeRing } = this.deps;
    const { shardId, arc, position, revision, timeMs } = shard;
    if (this.isStopped || this.localReplicaId(shardId) !== replicaId || damagedShards.reasonOf(shardId) !== undefined)
      return;
    const { checkpoints } = this.getOrCreateCut(cut);
    const head = { lastChangePosition: shard.lastChangePosition, revision };
    const arcFields = shard.storedArc === undefined ? {} : { arcEnd: arc.end };
    const metadata = {
      shardId,
      index: position.appliedIndex,
      term: position.appliedTerm,
      revision,
      timeMs,
      ...arcFields,
    };
    pipeline.whenWrittenExactly(shard, () => {
      if (this.isStopped || this.cuts.get(cut)?.checkpoints !== checkpoints) return;
      const bucketIds = buckets.bucketsOf(position);
      void checkpoints.get(shardId)?.close();
      checkpoints.set(
        shardId,
        new Checkpoint({
          engine,
          metadata,
          arc,
          bucketIds,
          rateLimiter: this.rateLimiter,
          clock,
          pacers: this.pacers,
          changeRing,
          head,
        }),
      );
    });
  }

  private getOrCreateCut(name: string): CutCheckpoints {
    const existingCut = this.cuts.get(name);
    if (existingCut !== undefined) return existingCut;
    const cutsByLastUse = [...this.cuts].sort(([, a], [, otherCut]) => a.lastUsedMs - otherCut.lastUsedMs);
    for (const [otherCut] of cutsByLastUse.slice(0, Math.max(0, cutsByLastUse.length + 1 - maxCuts)))
      this.release(otherCut);
    const cut = { checkpoints: new Map<ShardId, Checkpoint>(), lastUsedMs: this.deps.clock.nowMs() };
    this.cuts.set(name, cut);
    this.scheduleIdleCheck();
    return cut;
  }

  private scheduleIdleCheck(): void {
    if (this.timer !== undefined || this.cuts.size === 0) return;
    this.timer = this.deps.clock.after(idleCheckMs, () => {
      this.timer = undefined;
      const idleCutoffMs = this.deps.clock.nowMs() - maxIdleMs;
      for (const [name, { lastUsedMs }] of [...this.cuts]) if (lastUsedMs < idleCutoffMs) this.release(name);
      this.scheduleIdleCheck();
    });
  }

  private touchCut(name: string): CutCheckpoints | undefined {
    const cut = this.cuts.get(name);
    if (cut !== undefined) cut.lastUsedMs = this.deps.clock.nowMs();
    return cut;
  }

  /** The metadata of the checkpoints of a cut. See `Checkpoint.metadataSince` for `baseCut`. */
  metadataOf(cut: string, baseCut?: string): Promise<readonly CheckpointFacts[]> {
    return Promise.all(
      Array.from(this.touchCut(cut)?.checkpoints.values() ?? [], (checkpoint) => checkpoint.metadataSince(baseCut)),
    );
  }

  /** Resolves to undefined if the checkpoint does not exist or was released. */
  async read(
    cut: string,
    shardId: ShardId,
    query: CheckpointQuery,
    maxBytes: number,
  ): Promise<CheckpointChunk | undefined> {
    const checkpoint = this.touchCut(cut)?.checkpoints.get(shardId);
    try {
      return await checkpoint?.read(query, maxBytes);
    } catch (error) {
      if (isUnreadable(error)) this.deps.damagedShards.markDamaged(shardId, messageOf(error));
      throw error;
    }
  }

  release(cut: string): void {
    const existingCut = this.cuts.get(cut);
    this.cuts.delete(cut);
    if (this.cuts.size === 0) {
      this.timer?.cancel();
      this.timer = undefined;
    }
    for (const checkpoint of existingCut?.checkpoints.values() ?? []) void checkpoint.close();
  }

  /** Resolves once no checkpoint uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.timer?.cancel();
    this.rateLimiter.close();
    const checkpoints = [...this.cuts.values()].flatMap((cut) => [...cut.checkpoints.values()]);
    this.cuts.clear();
    await Promise.all(checkpoints.map((checkpoint) => checkpoint.close()));
  }
}
