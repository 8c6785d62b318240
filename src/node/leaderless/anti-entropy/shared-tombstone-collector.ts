/**
 * Tombstone collection in shared buckets, which two sites write. One node waits until every node of its site has a set
 * of dots (`waitUntilStable`), and learns when the other site has those writes too. It then tells all nodes of its site to drop
 * the tombstones (`dropTombstones`).
 *
 * Invariants:
 * 1. A tombstone stays until every node of both sites has received it. Otherwise an older value on such a node would
 *    reappear. An unreachable site delays collection.
 * 2. A tombstone that was written or changed since then stays.
 */

import { type BucketId, emptyBytes, pause, pauseUnlessAborted, type ShardId } from '../../../base/index.js';
import type { LeaderlessContext } from '../context.js';
import { decodeObject } from '../crdt/crdt-object.js';
import { NodeClock } from '../crdt/node-clock.js';
import { maxSkewMs } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import type { CausalStability } from './causal-stability.js';
import { scanKeyRange } from './key-ranges.js';

const intervalMs = 20_000;
const timeoutMs = 2000;
const pageKeys = 2000;
const pageBytes = 512 * 1024;
/** A pause between pages, so that the scan does not delay client requests. */
const pagePauseMs = 100;

export type SharedTombstoneCollectorDeps = LeaderlessContext & {
  readonly stability: CausalStability;
};

/** The dots of each shard at one moment. */
export type SiteDots = ReadonlyMap<ShardId, NodeClock>;

export class SharedTombstoneCollector {
  /** The buckets that this process has scanned, so that their tombstones from before the restart are known. */
  private readonly scannedBuckets = new Set<BucketId>();
  private isStopped = false;
  readonly counters = { leaderlessDeletionsForgotten: 0 };

  constructor(private readonly deps: SharedTombstoneCollectorDeps) {
    deps.peers.registerHandler(PeerRequest.DropTombstones, (_, request, respond) => {
      this.dropLocalTombstones(request.varint() as BucketId, request.uint53());
      respond(() => {});
    });
  }

  stop(): void {
    this.isStopped = true;
  }

  /**
   * Resolves once every node has all dots that any node had at the call, and no node accepts an update batch from
   * before the call. Returns those dots, or undefined if the wait was aborted.
   */
  async waitUntilStable(signal: AbortSignal): Promise<SiteDots | undefined> {
    const { clock, stability, layout } = this.deps;
    let dots: Map<ShardId, NodeClock> | undefined;
    let sinceUs = 0;
    for (; !signal.aborted && !this.isStopped; await pauseUnlessAborted(clock, intervalMs, signal)) {
      const reportsByShard = await stability.collectReports(layout.arcs.shards);
      if (reportsByShard === undefined) continue;
      // After a split the wait starts again, with the dots of the halves.
      if (dots?.size !== reportsByShard.size) {
        sinceUs = (clock.wallMs() + maxSkewMs) * 1000;
        dots = new Map(
          [...reportsByShard].map(([shardId, reports]) => [
            shardId,
            union(reports.flatMap((report) => report.clock ?? [])),
          ]),
        );
        continue;
      }
      const initialDots = dots;
      const isStable = [...reportsByShard].every(([shardId, reports]) =>
        reports.every(
          (report) =>
            report.untilUs > sinceUs &&
            report.sinceUs <= report.untilUs &&
            (report.clock === undefined || report.clock.includes(initialDots.get(shardId) ?? new NodeClock())),
        ),
      );
      if (isStable) return dots;
    }
    return undefined;
  }

  /**
   * Tells every node of this site to drop the bucket's tombstones from before `untilMs`, a time of the monotonic clock.
   */
  dropTombstones(bucketId: BucketId, untilMs: number): void {
    const { preferenceList, peers, clock, clusterTime } = this.deps;
    if (!clusterTime.isConfirmed) return;
    const beforeMs = Math.floor(clock.wallMs() - (clock.nowMs() - untilMs));
    this.dropLocalTombstones(bucketId, beforeMs);
    for (const node of preferenceList.otherNodes) {
      const write = (writer: Parameters<Parameters<LeaderlessPeers['sendRequest']>[2]>[0]): void => {
        writer.varint(bucketId);
        writer.uint53(beforeMs);
      };
      peers.sendRequest(node, PeerRequest.DropTombstones, write, () => {}, timeoutMs);
    }
  }

  private dropLocalTombstones(bucketId: BucketId, beforeMs: number): void {
    const { localReplicas, preferenceList, clock, clusterTime, onFatal } = this.deps;
    if (!preferenceList.shared.has(bucketId) || !clusterTime.isConfirmed) return;
    // Tombstones are dated by the monotonic clock, which stays right even while the wall clock is wrong.
    const timeMs = clock.nowMs() - (clock.wallMs() - beforeMs) - maxSkewMs;
    for (const replica of localReplicas) {
      for (const key of [...replica.siteTombstones.keysOlderThan(bucketId, timeMs)]) {
        replica.schedule([key], () => {
          if (!replica.siteTombstones.isOlderThan(key, timeMs) || !replica.state.dropTombstones(key)) return;
          replica.appendMaintenanceEntry();
          this.counters.leaderlessDeletionsForgotten++;
        });
      }
      if (replica.siteTombstones.hasOverflowed) this.scannedBuckets.delete(bucketId);
      replica.siteTombstones.hasOverflowed = false;
    }
    if (this.scannedBuckets.has(bucketId)) return;
    this.scannedBuckets.add(bucketId);
    this.scanForTombstones(bucketId).catch(onFatal);
  }

  /**
   * Scans the bucket for tombstones that the replicas do not track in memory: those from before a restart, and those
   * beyond the limit on tracked keys.
   */
  private async scanForTombstones(bucketId: BucketId): Promise<void> {
    const { store, clock, localReplicas, preferenceList } = this.deps;
    const limits = { keys: pageKeys, bytes: pageBytes, keysOnly: false };
    for (let after = emptyBytes; !this.isStopped;) {
      const page = await scanKeyRange(store, bucketId, after, () => true, limits);
      for (const { key, value } of page.pairs) {
        const objectKey = { bucketId, key: Buffer.from(key) };
        const replica: StoredReplica | undefined = localReplicas.get(preferenceList.shardOf(objectKey));
        replica?.siteTombstones.recordIfUntracked(objectKey, decodeObject(value), clock.nowMs());
      }
      if (!page.more) return;
      after = Buffer.from(page.resumeAfter);
      await pause(clock, pagePauseMs);
    }
  }
}

function union(clocks: readonly NodeClock[]): NodeClock {
  const mergedClock = new NodeClock();
  for (const clock of clocks) mergedClock.addAll(clock);
  return mergedClock;
}
