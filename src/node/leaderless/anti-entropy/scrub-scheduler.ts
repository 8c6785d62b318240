/**
 * Finds copies that claim to be equal and are not: a value that changed on a disk, a key that is gone. Now and then, and on order, the first
 * replica of a shard that is there has them compared (`comparison.ts`).
 *
 * Invariants:
 * 1. A copy is filled anew only when it contradicts a majority of the shard's replicas.
 * 2. It keeps what it holds, and doubts its clock: nothing that it alone has is lost.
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
import { type LeaderlessPeers, Question } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { RangeDigests } from './range-digests.js';
import { type Compared, Scrub } from './scrub.js';

const lookEveryMs = 1000;
const hourMs = 3_600_000;
/** How long after the last time the copies are compared again: as it is with replicas that follow a leader. */
const usual = { leastMs: 12 * hourMs, mostMs: 24 * hourMs };
/** The same where this node knows of no last time. */
const soon = { leastMs: 0, mostMs: hourMs };
/** Copies that could not be compared, or are being filled, are asked whether they can be by now: doubled each time, up to the most. */
const askAgainMs = 2000;
const patienceMs = 5000;
/** What readers come upon is told once in a while, and has the shard compared no sooner than so long after the last time. */
const [tellAgainMs, suspectMs] = [60_000, 10 * 60_000];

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
  /** Leaderless ones there are. */
  readonly buckets: () => readonly MapBucket[];
  readonly onFatal: (error: unknown) => void;
};

/** A shard whose copies are compared here. */
type Shard = {
  dueMs: number;
  isOrdered: boolean;
  /** When the last comparison began, by the wall clock, and when it ended. */
  begunMs: number;
  endedMs: number;
  result: Compared | undefined;
  /** Copies that are to be whole before it is worth while to compare again, when they are asked, and how long after the last time. */
  awaited: readonly NodeId[];
  askMs: number;
  waitMs: number;
};

export class ScrubScheduler {
  private readonly shards = new Map<ShardId, Shard>();
  private readonly digests: RangeDigests;
  /** When others were told last that something is wrong with a shard. */
  private readonly told = new Map<ShardId, number>();
  private current: ShardId | undefined;
  private timer: Timer | undefined;
  private isStopped = false;
  private readonly totals = { leaderlessCompared: 0, leaderlessDifferences: 0 };

  constructor(private readonly parts: ScrubSchedulerParts) {
    this.digests = new RangeDigests(parts);
    parts.peers.answer(Question.Doubt, (_, question, answer) => {
      this.doubt(question.count() as ShardId);
      answer(() => {});
    });
    parts.peers.answer(Question.Suspect, (_, question, answer) => {
      this.compareSoon(question.count() as ShardId);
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

  /** `leaderlessDiffering`: shards whose copies did not hold the same when this node compared them last. */
  get counters(): Readonly<Record<string, number>> {
    let leaderlessDiffering = 0;
    for (const { result } of this.shards.values()) if (result?.difference !== undefined) leaderlessDiffering++;
    return { ...this.totals, leaderlessDiffering };
  }

  /** Those of `order` that this node compares are compared as soon as may be. */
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

  /** A reader came upon copies that contradict one another. */
  suspect(shardId: ShardId): void {
    const { clock } = this.parts;
    const nowMs = clock.nowMs();
    if (nowMs - (this.told.get(shardId) ?? Number.NEGATIVE_INFINITY) < tellAgainMs) return;
    this.told.set(shardId, nowMs);
    const node = this.firstOf(shardId);
    if (node === this.parts.places.nodeId) this.compareSoon(shardId);
    else if (node !== undefined) this.tellOf(Question.Suspect, shardId, node);
  }

  private compareSoon(shardId: ShardId): void {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return;
    const earliestMs = shard.result === undefined ? 0 : shard.endedMs + suspectMs;
    shard.dueMs = Math.min(shard.dueMs, earliestMs);
  }

  private tellOf(question: Question, shardId: ShardId, node: NodeId): void {
    const nothing = (): void => {};
    this.parts.peers.ask(node, question, (writer) => writer.count(shardId), nothing, patienceMs);
  }

  private firstOf(shardId: ShardId): NodeId | undefined {
    const { places, peers } = this.parts;
    return places.replicasOf(shardId).find((node) => node === places.nodeId || !peers.isAway(node));
  }

  /** The first replica that is there does it for all. Who was away for a moment alone is not taken for a new one. */
  private follow(): void {
    const { places, copies, clock, random } = this.parts;
    const isFirst = (shardId: ShardId): boolean => this.firstOf(shardId) === places.nodeId;
    for (const shardId of this.shards.keys()) {
      if (copies.get(shardId) === undefined || !isFirst(shardId)) this.shards.delete(shardId);
    }
    for (const { shardId } of copies) {
      if (this.shards.has(shardId) || !isFirst(shardId)) continue;
      const dueMs = clock.nowMs() + randomBetween(random, soon.leastMs, soon.mostMs);
      const nothing = { isOrdered: false, begunMs: 0, endedMs: 0, result: undefined, awaited: [] };
      this.shards.set(shardId, { dueMs, ...nothing, askMs: 0, waitMs: askAgainMs });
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
      // The next one need not wait for its second.
      if (!this.isStopped) this.look();
    };
    void this.compare(shardId, shard).catch(onFatal).then(finish);
  }

  /** Compares again as soon as all that stood in the way are whole. */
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
    // Should nothing come of it.
    shard.dueMs = clock.nowMs() + hourMs;
    const begunMs = Math.max(clock.wallMs(), shard.begunMs + 1);
    const parts = { ...this.parts, digests: this.digests, isStopped: () => this.isStopped };
    const result = await new Scrub(parts, shardId, places.nodeId, places.replicasOf(shardId)).run();
    if (this.isStopped) return;
    const { missing, odd, difference } = result;
    const nowMs = clock.nowMs();
    Object.assign(shard, { begunMs, endedMs: nowMs, result });
    shard.awaited = odd.length > 0 ? odd : missing;
    shard.waitMs = shard.awaited.length > 0 ? Math.min(2 * shard.waitMs, hourMs) : askAgainMs;
    shard.askMs = nowMs + shard.waitMs;
    const { leastMs, mostMs } = usual;
    shard.dueMs = nowMs + (difference === undefined ? randomBetween(random, leastMs, mostMs) : hourMs);
    this.totals.leaderlessCompared++;
    if (difference === undefined) return;
    this.totals.leaderlessDifferences++;
    logger.error({ shardId, ...difference }, 'the leaderless copies of a shard differ');
    for (const node of odd) {
      if (node === places.nodeId) this.doubt(shardId);
      else this.tellOf(Question.Doubt, shardId, node);
    }
  }

  /** The copy here is not what the others are. */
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
