/**
 * Schedules scrubs (`scrub.ts`), which find replicas that have equal clocks but different data, such as a corrupted
 * value or a lost key. The first reachable replica of a shard runs the scrub, periodically and on an admin command.
 *
 * Invariants:
 * 1. A scrub triggers a full sync of a replica only if that replica contradicts a majority of the shard's replicas.
 * 2. That replica keeps its objects and discards only its clock, so data that no other replica has is not lost.
 */
import {
  type Clock,
  type Logger,
  type NodeId,
  type Random,
  randomBetween,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { MapBucket, ShardComparison, ShardComparisons } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { ReadCoordinator } from '../coordinator/reads.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { RangeDigests } from './range-digests.js';
import { type Compared, Scrub } from './scrub.js';

const lookEveryMs = 1000;
const hourMs = 3_600_000;
/** The interval between two scrubs of a shard. It is the same as for the replicas of Raft groups. */
const usual = { minMs: 12 * hourMs, maxMs: 24 * hourMs };
/** The delay before the first scrub, when this node knows of no earlier one. */
const soon = { minMs: 0, maxMs: hourMs };
/**
 * The initial interval at which skipped or resyncing replicas are asked whether they are complete. It doubles after
 * each scrub that leaves such a replica, up to an hour.
 */
const minPollMs = 2000;
const timeoutMs = 5000;
/**
 * A contradiction found by reads is reported at most once per `reportAgainMs`, and triggers a scrub no sooner than
 * `suspectMs` after the last one.
 */
const [reportAgainMs, suspectMs] = [60_000, 10 * 60_000];

export type ScrubSchedulerParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly store: StateMachine;
  readonly times: HybridClock;
  readonly reads: Pick<ReadCoordinator, 'views'>;
  /** The existing leaderless buckets. */
  readonly buckets: () => readonly MapBucket[];
  readonly onFatal: (error: unknown) => void;
};

/** The schedule of a shard that this node scrubs. */
type Shard = {
  dueMs: number;
  isOrdered: boolean;
  /** When the last scrub began, by the wall clock. `endedMs` is by the monotonic clock. */
  begunMs: number;
  endedMs: number;
  result: Compared | undefined;
  /**
   * The replicas that must be complete before another scrub is worthwhile. They are polled next at `askMs`, and then
   * every `waitMs`.
   */
  awaited: readonly NodeId[];
  askMs: number;
  waitMs: number;
};

export class ScrubScheduler {
  private readonly shards = new Map<ShardId, Shard>();
  private readonly digests: RangeDigests;
  /** When a contradiction in each shard was last reported. */
  private readonly told = new Map<ShardId, number>();
  private current: ShardId | undefined;
  private timer: Timer | undefined;
  private isStopped = false;
  private readonly totals = { leaderlessCompared: 0, leaderlessDifferences: 0 };

  constructor(private readonly parts: ScrubSchedulerParts) {
    this.digests = new RangeDigests(parts);
    parts.peers.answer(PeerRequest.Doubt, (_, request, answer) => {
      this.doubt(request.count() as ShardId);
      answer(() => {});
    });
    parts.peers.answer(PeerRequest.Suspect, (_, request, answer) => {
      this.compareSoon(request.count() as ShardId);
      answer(() => {});
    });
  }

  start(): void {
    this.timer = this.parts.clock.after(lookEveryMs, () => {
      this.look();
      this.start();
    });
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.digests.stop();
  }

  /** `leaderlessDiffering` counts the shards whose replicas differed in this node's last scrub. */
  get counters(): Readonly<Record<string, number>> {
    let leaderlessDiffering = 0;
    for (const { result } of this.shards.values()) if (result?.difference !== undefined) leaderlessDiffering++;
    return { ...this.totals, leaderlessDiffering };
  }

  /**
   * Returns the latest results, and scrubs as soon as possible those shards of `order` that this node is responsible
   * for.
   */
  tell(order: readonly ShardId[]): ShardComparisons {
    this.follow();
    for (const shardId of order) {
      const shard = this.shards.get(shardId);
      if (shard !== undefined) shard.isOrdered = true;
    }
    if (order.length > 0) this.look();
    const nowMs = this.parts.clock.nowMs();
    const all = [...this.shards];
    return {
      comparisons: all.flatMap(([shardId, shard]) => comparisonOf(shardId, shard, nowMs) ?? []),
      underWay: all.flatMap(([shardId, { isOrdered }]) => (isOrdered || shardId === this.current ? [shardId] : [])),
    };
  }

  /** Called when a read has found replicas that contradict each other. */
  suspect(shardId: ShardId): void {
    const { clock } = this.parts;
    const nowMs = clock.nowMs();
    if (nowMs - (this.told.get(shardId) ?? Number.NEGATIVE_INFINITY) < reportAgainMs) return;
    this.told.set(shardId, nowMs);
    const node = this.firstOf(shardId);
    if (node === this.parts.places.nodeId) this.compareSoon(shardId);
    else if (node !== undefined) this.tellOf(PeerRequest.Suspect, shardId, node);
  }

  private compareSoon(shardId: ShardId): void {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return;
    const earliestMs = shard.result === undefined ? 0 : shard.endedMs + suspectMs;
    shard.dueMs = Math.min(shard.dueMs, earliestMs);
  }

  private tellOf(request: PeerRequest, shardId: ShardId, node: NodeId): void {
    const nothing = (): void => {};
    this.parts.peers.ask(node, request, (writer) => writer.count(shardId), nothing, timeoutMs);
  }

  private firstOf(shardId: ShardId): NodeId | undefined {
    const { places, peers } = this.parts;
    return places.replicasOf(shardId).find((node) => node === places.nodeId || !peers.isAway(node));
  }

  /** Updates the set of shards that this node scrubs: those of which it is the first reachable replica. */
  private follow(): void {
    const { places, copies, clock, random } = this.parts;
    const isFirst = (shardId: ShardId): boolean => this.firstOf(shardId) === places.nodeId;
    for (const shardId of this.shards.keys()) {
      if (copies.get(shardId) === undefined || !isFirst(shardId)) this.shards.delete(shardId);
    }
    for (const { shardId } of copies) {
      if (this.shards.has(shardId) || !isFirst(shardId)) continue;
      const dueMs = clock.nowMs() + randomBetween(random, soon.minMs, soon.maxMs);
      const nothing = { isOrdered: false, begunMs: 0, endedMs: 0, result: undefined, awaited: [] };
      this.shards.set(shardId, { dueMs, ...nothing, askMs: 0, waitMs: minPollMs });
    }
  }

  private look(): void {
    const { clock, onFatal } = this.parts;
    this.follow();
    const nowMs = clock.nowMs();
    for (const [shardId, shard] of this.shards) {
      if (shard.awaited.length > 0 && nowMs >= shard.askMs) this.askAwaited(shardId, shard, nowMs);
    }
    if (this.current !== undefined) return;
    const due = [...this.shards].filter(([, { isOrdered, dueMs }]) => isOrdered || nowMs >= dueMs);
    const [next] = due.sort(([, one], [, other]) => Number(other.isOrdered) - Number(one.isOrdered));
    if (next === undefined) return;
    const [shardId, shard] = next;
    this.current = shardId;
    const finish = (): void => {
      this.current = undefined;
      // Starts the next scrub without waiting for the timer.
      if (!this.isStopped) this.look();
    };
    void this.compare(shardId, shard).catch(onFatal).then(finish);
  }

  /** Makes the scrub due again once all awaited replicas are complete. */
  private askAwaited(shardId: ShardId, shard: Shard, nowMs: number): void {
    const { places, peers, onFatal } = this.parts;
    shard.askMs = nowMs + shard.waitMs;
    const { awaited } = shard;
    if (awaited.some((node) => node !== places.nodeId && peers.isAway(node))) return;
    const note = (answers: readonly boolean[]): void => {
      if (answers.includes(false) || shard.awaited !== awaited) return;
      shard.awaited = [];
      shard.dueMs = 0;
    };
    Promise.all(awaited.map((node) => this.digests.isWhole(node, shardId)))
      .then(note)
      .catch(onFatal);
  }

  private async compare(shardId: ShardId, shard: Shard): Promise<void> {
    const { places, clock, random, logger } = this.parts;
    shard.isOrdered = false;
    // The retry time, in case this scrub ends without a result.
    shard.dueMs = clock.nowMs() + hourMs;
    const begunMs = Math.max(clock.wallMs(), shard.begunMs + 1);
    const parts = { ...this.parts, digests: this.digests, isStopped: () => this.isStopped };
    const result = await new Scrub(parts, shardId, places.nodeId, places.replicasOf(shardId)).run();
    if (this.isStopped) return;
    const { missing, odd, difference } = result;
    const nowMs = clock.nowMs();
    Object.assign(shard, { begunMs, endedMs: nowMs, result });
    shard.awaited = odd.length > 0 ? odd : missing;
    shard.waitMs = shard.awaited.length > 0 ? Math.min(2 * shard.waitMs, hourMs) : minPollMs;
    shard.askMs = nowMs + shard.waitMs;
    const { minMs, maxMs } = usual;
    shard.dueMs = nowMs + (difference === undefined ? randomBetween(random, minMs, maxMs) : hourMs);
    this.totals.leaderlessCompared++;
    if (difference === undefined) return;
    this.totals.leaderlessDifferences++;
    logger.error({ shardId, ...difference }, 'the leaderless replicas of a shard differ');
    for (const node of odd) {
      if (node === places.nodeId) this.doubt(shardId);
      else this.tellOf(PeerRequest.Doubt, shardId, node);
    }
  }

  /** Marks the local replica as damaged, because it contradicts the majority. */
  private doubt(shardId: ShardId): void {
    const copy = this.parts.copies.get(shardId);
    if (copy?.isWhole === true) copy.doubt();
  }
}

function comparisonOf(shardId: ShardId, shard: Shard, nowMs: number): ShardComparison | undefined {
  const { result, begunMs, endedMs } = shard;
  if (result === undefined) return undefined;
  const { missing, difference } = result;
  return {
    shardId,
    index: begunMs,
    agoMs: Math.round(nowMs - endedMs),
    ...(missing.length === 0 ? {} : { missing }),
    ...(difference === undefined ? {} : { difference }),
  };
}
