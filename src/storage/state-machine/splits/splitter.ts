/**
 * Applies the log entry that splits a shard. No data moves, because everything that belongs to a key is stored under
 * its ring position. The new half gets a copy of the shard-wide records, and its log continues from the same entry.
 *
 * Invariants:
 * 1. The shard applies nothing else meanwhile.
 * 2. One engine batch holds the arcs and positions of both halves. Until it is written, the new half does not exist,
 *    and every step can be repeated.
 * 3. That batch is durable before the new half is opened.
 * 4. No command depends on removal records, so they are copied afterwards, while both halves serve (`RemovalKeeper`).
 */
import { BackgroundWork, type Clock, messageOf, type ShardId } from '../../../base/index.js';
import { FailoverLog, type SplitRecord } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { encodeRemovalsFrom, removalKey } from '../changes/removals.js';
import type { AppliedEntry, Applier } from '../commands/apply.js';
import { nothingKnown } from '../commands/prefetch.js';
import type { PreparedEntry } from '../commands/prepared-entry.js';
import { encodeShardIndexes } from '../indexes/shard-indexes.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { type Arc, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { clearRange, pages } from '../records/ranges.js';
import { slotOf } from '../records/remembered-keys.js';
import { slotsThatCount } from '../sessions/request-records.js';
import { encodeSessionRecord } from '../sessions/sessions.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { PendingWrites } from '../shards/pending-writes.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import { encodeDroppedBuckets, encodeKeptArc, encodePosition, type PositionRecord } from '../shards/shard-records.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { RecordCopies } from './record-copies.js';

const recordsPerPage = 4096;
const readAheadBytes = 256 * 1024;

/**
 * Keeps the tallies of the lower half in the shard, and returns those of the upper half. Tallies that cannot be divided
 * are recounted.
 */
function partTallies(shard: ShardState, position: number): ShardState['tallies'] {
  let given: ShardState['tallies'];
  for (const [bucketId, tally] of shard.tallies ?? []) {
    const halves = tally.halvesAt(position);
    tally.end();
    if (halves === undefined) continue;
    shard.tallies?.set(bucketId, halves[0]);
    given = (given ?? new Map()).set(bucketId, halves[1]);
  }
  return given;
}

/** The callbacks through which the owner of the shards' Raft logs takes part in a split. */
export type SplitFollower = {
  /**
   * Resolves once the split may proceed, or to false if the replica is gone. `voters` are the voters of both halves.
   */
  prepare(shardId: ShardId, order: SplitRecord, voters: Configuration['voters']): Promise<boolean>;
  /** Called at the moment from which the shard no longer owns the other half. */
  onCut(shardId: ShardId, order: SplitRecord): void;
  /** Called once both halves are durable and open, or the split was abandoned. */
  onEnded(shardId: ShardId, order: SplitRecord): void;
};

export type SplitterParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly applier: Applier;
  readonly damage: DamagedShards;
  /** See `RemovalKeeper`. */
  readonly removals: { inherit(whole: ShardState, half: ShardState): void };
  /** Makes everything applied durable. */
  readonly sync: () => Promise<void>;
  readonly open: (shardId: ShardId, leases: ShardState['leases']) => Promise<ShardState>;
  readonly onFailure: (error: Error) => void;
};

export class Splitter {
  follower: SplitFollower = { prepare: () => Promise.resolve(true), onCut: () => {}, onEnded: () => {} };
  private readonly running = new Set<Promise<void>>();
  private readonly waits: PipelineWaits;

  constructor(private readonly parts: SplitterParts) {
    this.waits = new PipelineWaits(parts.pipeline);
  }

  private get stopped(): boolean {
    return this.waits.isStopped;
  }

  /** Resolves once no split uses the engine any more. */
  async stop(): Promise<void> {
    this.waits.stop();
    await Promise.all(this.running);
  }

  /** `done` is called without entries if the entry cannot be applied. */
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    order: SplitRecord,
    done: (applied?: readonly AppliedEntry[]) => void,
  ): void {
    const { damage, onFailure } = this.parts;
    const running: Promise<void> = this.split(shard, entry, order)
      .catch((error: unknown) => {
        if (isUnreadable(error)) damage.note(shard.shardId, messageOf(error));
        else onFailure(error instanceof Error ? error : new Error(String(error)));
        return undefined;
      })
      .then((applied) => {
        shard.splitting = undefined;
        done(applied);
        if (!this.stopped) this.follower.onEnded(shard.shardId, order);
      })
      .catch((error: unknown) => onFailure(error instanceof Error ? error : new Error(String(error))))
      .finally(() => this.running.delete(running));
    shard.splitting = running;
    this.running.add(running);
  }

  private async split(
    shard: ShardState,
    entry: PreparedEntry,
    order: SplitRecord,
  ): Promise<readonly AppliedEntry[] | undefined> {
    const { engine, applier, damage, removals, sync, open } = this.parts;
    const { shardId } = shard;
    const half = { start: order.at, end: shard.arc.end };
    if (!(await this.follower.prepare(shardId, order, shard.configuration.voters)) || this.stopped) return undefined;
    await this.waits.written(shard);
    if (this.stopped) return undefined;
    await this.clearHalf(order.into);
    const copies = new RecordCopies(engine, order.into);
    await this.copyParkedSessions(shard, copies);
    const leaseRecords = await this.copyLeases(shard, half, copies);
    await copies.finish();
    const applied = [applier.applyEntry(shard, entry, nothingKnown)];
    const { lastChange } = shard;
    const leases = this.cut(shard, order.into, half, leaseRecords);
    const tallies = partTallies(shard, order.at);
    this.follower.onCut(shardId, order);
    await sync();
    const opened = await open(order.into, leases);
    // The original shard's changes in the change ring serve both halves.
    opened.lastChange = lastChange;
    opened.tallies = tallies;
    removals.inherit(shard, opened);
    const reason = damage.reasonOf(shardId);
    if (reason !== undefined) damage.note(order.into, reason);
    return applied;
  }

  /**
   * Removes what an interrupted split has left. It uses one range for all record kinds, because each iterator may have
   * to skip the tombstones after its range.
   */
  private clearHalf(shardId: ShardId): Promise<void> {
    const { engine, clock } = this.parts;
    const range = { gte: systemKey(shardId, SystemKind.Position), lt: systemKey(shardId, 0xff as SystemKind) };
    return clearRange(engine, range, { work: new BackgroundWork(clock), onCleared: () => {} });
  }

  /** The old half keeps all parked sessions too, because a session does not belong to a key. */
  private async copyParkedSessions({ shardId, slot }: ShardState, copies: RecordCopies): Promise<void> {
    const { engine } = this.parts;
    const range = { ...systemRange(shardId, SystemKind.ParkedSession), readAheadBytes };
    const slots = slotsThatCount(slot);
    const check = new PairCheck(engine);
    for await (const pairs of pages(engine, range, recordsPerPage)) {
      const counting = pairs.filter(([key]) => slots.includes(slotOf(key)));
      await check.check(counting);
      for (const [key, record] of counting) if (copies.add(key, record)) await copies.flush();
    }
  }

  /** Copies the records of the new half's leases, and returns their keys in the old half. */
  private async copyLeases({ leases }: ShardState, half: Arc, copies: RecordCopies): Promise<readonly Buffer[]> {
    const keys: Buffer[] = [];
    for (const [key, record] of leases.recordsOn(half)) {
      keys.push(key);
      if (copies.add(key, record)) await copies.flush();
    }
    return keys;
  }

  /** Divides the shard's state between the halves. Returns the leases of the new half. */
  private cut(shard: ShardState, into: ShardId, half: Arc, leaseRecords: readonly Buffer[]): ShardState['leases'] {
    const { pipeline } = this.parts;
    const pending = pipeline.pendingOf(shard);
    const put = (kind: SystemKind, record: Buffer): void => pending.put(systemKey(into, kind), record);
    put(SystemKind.Position, encodePosition(this.positionOfHalf(shard)));
    put(SystemKind.Arc, encodeKeptArc({ ...half, keepsOutcomesUntilMs: shard.sessionTimeMs + shard.rememberedMs }));
    this.copySessions(shard, into, pending);
    shard.fences.copyTo(into, pending);
    if (Number.isFinite(shard.removalsFrom)) pending.put(removalKey(into, 0), encodeRemovalsFrom(shard.revision));
    const { droppedBuckets, uniqueFields, indexes, featureLevel } = shard;
    if (droppedBuckets.size > 0) put(SystemKind.DroppedBuckets, encodeDroppedBuckets(droppedBuckets, featureLevel));
    if (shard.failoverLog !== FailoverLog.initial) put(SystemKind.FailoverLog, shard.failoverLog.bytes);
    if (shard.receiver.epoch > 0) put(SystemKind.Receiver, shard.receiver.encode());
    if (!uniqueFields.isEmpty) put(SystemKind.UniqueFields, uniqueFields.encode());
    if (indexes !== undefined) put(SystemKind.FieldIndexes, encodeShardIndexes(indexes.giveAway(half.start)));
    const heads = shard.heads.giveAway(half);
    if (heads.size > 0) put(SystemKind.BucketHeads, heads.encode());
    for (const key of leaseRecords) pending.delete(key);
    const leases = shard.leases.giveAway(half, into);
    shard.transactions.giveAway(half);
    // The next backup of both halves is a full one.
    shard.cuts = new RememberedCuts();
    pending.delete(systemKey(shard.shardId, SystemKind.Cuts));
    const { keepsOutcomesUntilMs = 0 } = shard.keptArc ?? {};
    shard.keptArc = { start: shard.arc.start, end: half.start, keepsOutcomesUntilMs };
    pending.put(systemKey(shard.shardId, SystemKind.Arc), encodeKeptArc(shard.keptArc));
    pipeline.touch(shard);
    return leases;
  }

  /** Learners stay with the old half, because each is about to replace one of its replicas. */
  private positionOfHalf(shard: ShardState): PositionRecord {
    const { featureLevel, appliedIndex, appliedTerm, revision, timeMs, sessionTimeMs } = shard;
    const { voters, nodes = {} } = shard.configuration;
    const homes = Object.fromEntries(
      Object.entries(nodes).filter(([id]) => voters.some((voter) => voter === Number(id))),
    );
    const configuration = { ...shard.configuration, learners: [], nodes: homes };
    return { featureLevel, appliedIndex, appliedTerm, revision, timeMs, sessionTimeMs, configuration };
  }

  private copySessions({ appliedIndex, sessions }: ShardState, into: ShardId, pending: PendingWrites): void {
    pending.put(systemKey(into, SystemKind.SessionTable), encodeSessionRecord(appliedIndex, sessions));
  }
}
