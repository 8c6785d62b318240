/**
 * Schedules scrubs (`scrub.ts`), which find replicas that have equal clocks but different data, such as a corrupted
 * value or a lost key. The first reachable replica of a shard runs the scrub, periodically and on an admin command.
 *
 * Invariants:
 * 1. A scrub triggers a full sync of a replica only if that replica contradicts a majority of the shard's replicas.
 * 2. That replica keeps its objects and discards only its clock, so data that no other replica has is not lost.
 */

import { Backoff, type NodeId, randomBetween, type ShardId, type Timer } from '../../../base/index.js';
import type { ShardComparisons } from '../../../protocol/wire/index.js';
import type { LeaderlessContext } from '../context.js';
import type { ReadCoordinator } from '../coordinator/reads.js';
import { PeerRequest } from '../nodes/peers.js';
import { RangeDigests } from './range-digests.js';
import { Scrub } from './scrub.js';
import { type ScheduledShard, ScrubSchedule, scrubDelays } from './scrub-schedule.js';

const pollIntervalMs = 1000;
const { normal, soon, retryMs } = scrubDelays;
/** The interval at which skipped or resyncing replicas are asked whether they are complete. */
const pollBackoff = new Backoff(2000, retryMs);
const timeoutMs = 5000;
/**
 * A contradiction found by reads is reported at most once per `reportIntervalMs`, and triggers a scrub no sooner than
 * `minRescrubDelayMs` after the last one.
 */
const [reportIntervalMs, minRescrubDelayMs] = [60_000, 10 * 60_000];

export type ScrubSchedulerDeps = LeaderlessContext & {
  readonly reads: Pick<ReadCoordinator, 'readAllReplicas'>;
};

/** The schedule of a shard that this node scrubs. */
type ScrubbedShard = ScheduledShard & {
  /** The replicas that must be complete before another scrub is worthwhile. They are polled next at `nextPollMs`. */
  awaitedNodes: readonly NodeId[];
  nextPollMs: number;
  /** The number of consecutive scrubs that ended with replicas in `awaitedNodes`. */
  retries: number;
};

export class ScrubScheduler {
  private readonly shards = new ScrubSchedule<ScrubbedShard>();
  private readonly rangeDigests: RangeDigests;
  /** When a contradiction in each shard was last reported. */
  private readonly lastReportedMs = new Map<ShardId, number>();
  private timer: Timer | undefined;
  private isStopped = false;
  private readonly totals = { leaderlessCompared: 0, leaderlessDifferences: 0 };

  constructor(private readonly deps: ScrubSchedulerDeps) {
    this.rangeDigests = new RangeDigests(deps);
    deps.peers.registerHandler(PeerRequest.MarkDamaged, (_, request, respond) => {
      this.markLocalDamaged(request.varint() as ShardId);
      respond(() => {});
    });
    deps.peers.registerHandler(PeerRequest.ScrubSoon, (_, request, respond) => {
      this.scrubSoon(request.varint() as ShardId);
      respond(() => {});
    });
  }

  start(): void {
    this.timer = this.deps.clock.after(pollIntervalMs, () => {
      this.tick();
      this.start();
    });
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.rangeDigests.stop();
  }

  /** `leaderlessDiffering` counts the shards whose replicas differed in this node's last scrub. */
  get counters(): Readonly<Record<string, number>> {
    let leaderlessDiffering = 0;
    for (const { lastScrub } of this.shards.values()) if (lastScrub?.difference !== undefined) leaderlessDiffering++;
    return { ...this.totals, leaderlessDiffering };
  }

  /**
   * Returns the latest results, and scrubs as soon as possible those shards of `shardIds` that this node is responsible
   * for.
   */
  requestScrubs(shardIds: readonly ShardId[]): ShardComparisons {
    this.refreshShards();
    this.shards.request(shardIds);
    if (shardIds.length > 0) this.tick();
    return this.shards.report(this.deps.clock.nowMs());
  }

  /** Called when a read has found replicas that contradict each other. */
  reportContradiction(shardId: ShardId): void {
    const { clock } = this.deps;
    const nowMs = clock.nowMs();
    if (nowMs - (this.lastReportedMs.get(shardId) ?? Number.NEGATIVE_INFINITY) < reportIntervalMs) return;
    this.lastReportedMs.set(shardId, nowMs);
    const node = this.scrubberOf(shardId);
    if (node === this.deps.preferenceList.nodeId) this.scrubSoon(shardId);
    else if (node !== undefined) this.notifyPeer(PeerRequest.ScrubSoon, shardId, node);
  }

  private scrubSoon(shardId: ShardId): void {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return;
    const earliestMs = shard.lastScrub === undefined ? 0 : shard.lastScrub.atMs + minRescrubDelayMs;
    shard.dueMs = Math.min(shard.dueMs, earliestMs);
  }

  private notifyPeer(request: PeerRequest, shardId: ShardId, node: NodeId): void {
    const ignoreResponse = (): void => {};
    this.deps.peers.sendRequest(node, request, (writer) => writer.varint(shardId), ignoreResponse, timeoutMs);
  }

  private scrubberOf(shardId: ShardId): NodeId | undefined {
    const { preferenceList, peers } = this.deps;
    return preferenceList
      .replicasOf(shardId)
      .find((node) => node === preferenceList.nodeId || !peers.isUnreachable(node));
  }

  /** Updates the set of shards that this node scrubs: those of which it is the first reachable replica. */
  private refreshShards(): void {
    const { preferenceList, localReplicas, clock, random } = this.deps;
    const isScrubber = (shardId: ShardId): boolean => this.scrubberOf(shardId) === preferenceList.nodeId;
    for (const shardId of this.shards.keys()) {
      if (localReplicas.get(shardId) === undefined || !isScrubber(shardId)) this.shards.delete(shardId);
    }
    for (const { shardId } of localReplicas) {
      if (this.shards.has(shardId) || !isScrubber(shardId)) continue;
      const dueMs = clock.nowMs() + randomBetween(random, soon.minMs, soon.maxMs);
      this.shards.set(shardId, {
        dueMs,
        isRequested: false,
        lastScrub: undefined,
        awaitedNodes: [],
        nextPollMs: 0,
        retries: 0,
      });
    }
  }

  private tick(): void {
    const { clock, onFatal } = this.deps;
    this.refreshShards();
    const nowMs = clock.nowMs();
    for (const [shardId, shard] of this.shards) {
      if (shard.awaitedNodes.length > 0 && nowMs >= shard.nextPollMs) this.pollAwaitedReplicas(shardId, shard, nowMs);
    }
    const { runningShards } = this.shards;
    const [nextShard] = runningShards.size > 0 ? [] : this.shards.dueShards(nowMs);
    if (nextShard === undefined) return;
    const [shardId, shard] = nextShard;
    runningShards.add(shardId);
    const finish = (): void => {
      runningShards.delete(shardId);
      // Starts the next scrub without waiting for the timer.
      if (!this.isStopped) this.tick();
    };
    void this.runScrub(shardId, shard).catch(onFatal).then(finish);
  }

  /** Makes the scrub due again once all awaited replicas are complete. */
  private pollAwaitedReplicas(shardId: ShardId, shard: ScrubbedShard, nowMs: number): void {
    const { preferenceList, peers, onFatal } = this.deps;
    shard.nextPollMs = nowMs + pollBackoff.delayMs(shard.retries);
    const { awaitedNodes } = shard;
    if (awaitedNodes.some((node) => node !== preferenceList.nodeId && peers.isUnreachable(node))) return;
    const onResponses = (responses: readonly boolean[]): void => {
      if (responses.includes(false) || shard.awaitedNodes !== awaitedNodes) return;
      shard.awaitedNodes = [];
      shard.dueMs = 0;
    };
    Promise.all(awaitedNodes.map((node) => this.rangeDigests.isReplicaComplete(node, shardId)))
      .then(onResponses)
      .catch(onFatal);
  }

  private async runScrub(shardId: ShardId, shard: ScrubbedShard): Promise<void> {
    const { preferenceList, clock, random, logger } = this.deps;
    const [{ isRequested }, { shardCount }] = [shard, preferenceList];
    shard.isRequested = false;
    // The retry time, in case this scrub ends without a result.
    shard.dueMs = clock.nowMs() + retryMs;
    const startedMs = Math.max(clock.wallMs(), (shard.lastScrub?.index ?? 0) + 1);
    const deps = { ...this.deps, rangeDigests: this.rangeDigests, isStopped: () => this.isStopped };
    const result = await new Scrub(deps, shardId, preferenceList.nodeId, preferenceList.replicasOf(shardId)).run();
    if (this.isStopped) return;
    // A split has interrupted the scrub.
    if (shardCount !== preferenceList.shardCount) {
      shard.isRequested ||= isRequested;
      shard.dueMs = 0;
      return;
    }
    const { missing, outliers, difference } = result;
    const nowMs = clock.nowMs();
    shard.lastScrub = { index: startedMs, atMs: nowMs, missing, difference };
    shard.awaitedNodes = outliers.length > 0 ? outliers : missing;
    shard.retries = shard.awaitedNodes.length > 0 ? shard.retries + 1 : 0;
    shard.nextPollMs = nowMs + pollBackoff.delayMs(shard.retries);
    shard.dueMs = nowMs + (difference === undefined ? randomBetween(random, normal.minMs, normal.maxMs) : retryMs);
    this.totals.leaderlessCompared++;
    if (difference === undefined) return;
    this.totals.leaderlessDifferences++;
    logger.error(
      { shardId, ...difference },
      'the leaderless replicas of a shard differ: those that contradict the majority sync again; verify with `kvctl shard check`',
    );
    for (const node of outliers) {
      if (node === preferenceList.nodeId) this.markLocalDamaged(shardId);
      else this.notifyPeer(PeerRequest.MarkDamaged, shardId, node);
    }
  }

  /** Marks the local replica as damaged, because it contradicts the majority. */
  private markLocalDamaged(shardId: ShardId): void {
    const replica = this.deps.localReplicas.get(shardId);
    if (replica?.isComplete === true) replica.markDamaged();
  }
}
