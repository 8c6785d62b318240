/**
 * Applies the entry that splits a shard. No key moves: what belongs to a key lies under its position on the ring. The new half gets a copy
 * of what belongs to the shard as a whole, and its log goes on from the same entry.
 *
 * Invariants:
 * 1. The shard applies nothing else meanwhile.
 * 2. One batch of the engine has the arcs and positions of both halves. Before it nothing counts of the new one, and all may be done again.
 * 3. That batch is durable before the new half is open.
 * 4. Removal records decide nothing, so they are copied afterwards, while both halves serve (`RemovalKeeper`).
 */
import { BackgroundWork, type Clock, messageOf, type ShardId } from '../../../base/index.js';
import { FailoverLog, type SplitOrder } from '../../../protocol/wire/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { Engine } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { encodeRemovalsFrom, removalKey } from '../changes/removals.js';
import type { AppliedEntry, Applier } from '../commands/apply.js';
import { nothingKnown } from '../commands/prefetch.js';
import type { PreparedEntry } from '../commands/prepared-entry.js';
import { encodeShardIndexes } from '../indexes/shard-indexes.js';
import { type Arc, SystemKind, systemKey, systemRange } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { clearRange, pages } from '../records/ranges.js';
import { slotOf } from '../records/remembered-keys.js';
import { isUnreadable } from '../records/sound-reads.js';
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

/** Leaves the shard the tallies of its lower half, and returns those of the upper one. The others are counted anew. */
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

/** Whoever keeps the logs of the shards. */
export type SplitFollower = {
  /** Resolves once the split may be made; false: the replica has gone. `voters`: those of both halves. */
  prepare(shardId: ShardId, order: SplitOrder, voters: Configuration['voters']): Promise<boolean>;
  /** From this moment on the shard has nothing of the other half. */
  onCut(shardId: ShardId, order: SplitOrder): void;
  /** Both halves are durable, and open; or the split was given up. */
  onEnded(shardId: ShardId, order: SplitOrder): void;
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

  /** Resolves once nothing of it touches the engine any more. */
  async stop(): Promise<void> {
    this.waits.stop();
    await Promise.all(this.running);
  }

  /** `done` is told nothing where the entry cannot be applied. */
  apply(
    shard: ShardState,
    entry: PreparedEntry,
    order: SplitOrder,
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
    order: SplitOrder,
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
    // What memory has of the last changes of the whole is of both halves.
    opened.lastChange = lastChange;
    opened.tallies = tallies;
    removals.inherit(shard, opened);
    const reason = damage.reasonOf(shardId);
    if (reason !== undefined) damage.note(order.into, reason);
    return applied;
  }

  /** Removes what an interrupted split has left. One range for all kinds: each iterator may walk over the marks of deleted keys behind it. */
  private clearHalf(shardId: ShardId): Promise<void> {
    const { engine, clock } = this.parts;
    const range = { gte: systemKey(shardId, SystemKind.Position), lt: systemKey(shardId, 0xff as SystemKind) };
    return clearRange(engine, range, { work: new BackgroundWork(clock), onCleared: () => {} });
  }

  /** The old half keeps all of them: a session is of no key. */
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

  /** Returns the keys of the records in the old half. */
  private async copyLeases({ leases }: ShardState, half: Arc, copies: RecordCopies): Promise<readonly Buffer[]> {
    const keys: Buffer[] = [];
    for (const [key, record] of leases.recordsOn(half)) {
      keys.push(key);
      if (copies.add(key, record)) await copies.flush();
    }
    return keys;
  }

  /** Returns the leases of the new half. */
  private cut(shard: ShardState, into: ShardId, half: Arc, leaseRecords: readonly Buffer[]): ShardState['leases'] {
    const { pipeline } = this.parts;
    const pending = pipeline.pendingOf(shard);
    const put = (kind: SystemKind, record: Buffer): void => pending.put(systemKey(into, kind), record);
    put(SystemKind.Position, encodePosition(this.positionOfHalf(shard)));
    put(SystemKind.Arc, encodeKeptArc({ ...half, keepsOutcomesUntilMs: shard.sessionTimeMs + shard.rememberedMs }));
    this.copySessions(shard, into, pending);
    if (Number.isFinite(shard.removalsFrom)) pending.put(removalKey(into, 0), encodeRemovalsFrom(shard.revision));
    const { droppedBuckets, uniqueFields, indexes, featureLevel } = shard;
    if (droppedBuckets.size > 0) put(SystemKind.DroppedBuckets, encodeDroppedBuckets(droppedBuckets, featureLevel));
    if (shard.failoverLog !== FailoverLog.initial) put(SystemKind.FailoverLog, shard.failoverLog.bytes);
    if (!uniqueFields.isEmpty) put(SystemKind.UniqueFields, uniqueFields.encode());
    if (indexes !== undefined) put(SystemKind.FieldIndexes, encodeShardIndexes(indexes.giveAway(half.start)));
    for (const key of leaseRecords) pending.delete(key);
    const leases = shard.leases.giveAway(half, into);
    shard.transactions.giveAway(half);
    // The next backup has all of both halves.
    shard.cuts = new RememberedCuts();
    pending.delete(systemKey(shard.shardId, SystemKind.Cuts));
    const { keepsOutcomesUntilMs = 0 } = shard.keptArc ?? {};
    shard.keptArc = { start: shard.arc.start, end: half.start, keepsOutcomesUntilMs };
    pending.put(systemKey(shard.shardId, SystemKind.Arc), encodeKeptArc(shard.keptArc));
    pipeline.touch(shard);
    return leases;
  }

  /** Learners stay with the old half: each is about to follow one replica of it. */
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
