/**
 * Schedules scrubs (`scrub.ts`), which find replicas that have equal clocks but different data, such as a corrupted
 * value or a lost key. The first reachable replica of a shard runs the scrub, periodically and on an admin command.
 *
 * Invariants:
 * 1. A scrub triggers a full sync of a replica only if that replica contradicts a majority of the shard's replicas.
 * 2. That replica keeps its objects and discards only its clock, so data that no other replica has is not lost.
 */
import {
  Backoff,
  type Clock,
  type Logger,
  type NodeId,
  type Random,
  randomBetween,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { MapBucket, ShardComparisons } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { ReadCoordinator } from '../coordinator/reads.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { RangeDigests } from './range-digests.js';
import { Scrub } from './scrub.js';
import { type ScheduledShard, ScrubSchedule, scrubDelays } from './scrub-schedule.js';

const lookEveryMs = 1000;
const { usual, soon, retryMs } = scrubDelays;
/** The interval at which skipped or resyncing replicas are asked whether they are complete. */
const pollBackoff = new Backoff(2000, retryMs);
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
type Shard = ScheduledShard & {
  /** The replicas that must be complete before another scrub is worthwhile. They are polled next at `askMs`. */
  awaited: readonly NodeId[];
  askMs: number;
  /** The number of consecutive scrubs that ended with replicas in `awaited`. */
  retries: number;
};

export class ScrubScheduler {
  private readonly shards = new ScrubSchedule<Shard>();
  private readonly digests: RangeDigests;
  /** When a contradiction in each shard was last reported. */
  private readonly told = new Map<ShardId, number>();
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
    for (const { last } of this.shards.values()) if (last?.difference !== undefined) leaderlessDiffering++;
    return { ...this.totals, leaderlessDiffering };
  }

  /**
   * Returns the latest results, and scrubs as soon as possible those shards of `order` that this node is responsible
   * for.
   */
  tell(order: readonly ShardId[]): ShardComparisons {
    this.follow();
    this.shards.order(order);
    if (order.length > 0) this.look();
    return this.shards.report(this.parts.clock.nowMs());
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
    const earliestMs = shard.last === undefined ? 0 : shard.last.atMs + suspectMs;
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
      this.shards.set(shardId, { dueMs, isOrdered: false, last: undefined, awaited: [], askMs: 0, retries: 0 });
    }
  }

  private look(): void {
    const { clock, onFatal } = this.parts;
    this.follow();
    const nowMs = clock.nowMs();
    for (const [shardId, shard] of this.shards) {
      if (shard.awaited.length > 0 && nowMs >= shard.askMs) this.askAwaited(shardId, shard, nowMs);
    }
    const { running } = this.shards;
    const [next] = running.size > 0 ? [] : this.shards.waiting(nowMs);
    if (next === undefined) return;
    const [shardId, shard] = next;
    running.add(shardId);
    const finish = (): void => {
      running.delete(shardId);
      // Starts the next scrub without waiting for the timer.
      if (!this.isStopped) this.look();
    };
    void this.compare(shardId, shard).catch(onFatal).then(finish);
  }

  /** Makes the scrub due again once all awaited replicas are complete. */
  private askAwaited(shardId: ShardId, shard: Shard, nowMs: number): void {
    const { places, peers, onFatal } = this.parts;
    shard.askMs = nowMs + pollBackoff.delayMs(shard.retries);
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
    const [{ isOrdered }, { shardCount }] = [shard, places];
    shard.isOrdered = false;
    // The retry time, in case this scrub ends without a result.
    shard.dueMs = clock.nowMs() + retryMs;
    const begunMs = Math.max(clock.wallMs(), (shard.last?.index ?? 0) + 1);
    const parts = { ...this.parts, digests: this.digests, isStopped: () => this.isStopped };
    const result = await new Scrub(parts, shardId, places.nodeId, places.replicasOf(shardId)).run();
    if (this.isStopped) return;
    // A split has interrupted the scrub.
    if (shardCount !== places.shardCount) {
      shard.isOrdered ||= isOrdered;
      shard.dueMs = 0;
      return;
    }
    const { missing, odd, difference } = result;
    const nowMs = clock.nowMs();
    shard.last = { index: begunMs, atMs: nowMs, missing, difference };
    shard.awaited = odd.length > 0 ? odd : missing;
    shard.retries = shard.awaited.length > 0 ? shard.retries + 1 : 0;
    shard.askMs = nowMs + pollBackoff.delayMs(shard.retries);
    shard.dueMs = nowMs + (difference === undefined ? randomBetween(random, usual.minMs, usual.maxMs) : retryMs);
    this.totals.leaderlessCompared++;
    if (difference === undefined) return;
    this.totals.leaderlessDifferences++;
    logger.error(
      { shardId, ...difference },
      'the leaderless replicas of a shard differ: those that contradict the majority sync again; verify with `kvctl shard check`',
    );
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
