/**
 * The receiving side of anti-entropy and of hinted handoff: fetches from a peer the objects of the dots that a local
 * replica lacks. If the peer no longer knows the keys of those dots, or the local replica is damaged, a full sync (a
 * "fill") copies all of the peer's objects, range by range.
 *
 * Invariants:
 * 1. A shard syncs from one node at a time, because two nodes would send the same objects.
 * 2. After a full sync the replica adopts the clock that the peer had before the first range, and only once the last
 *    range is in its log.
 */

import { type BucketId, type ByteReader, emptyBytes, type NodeId, pause, type ShardId } from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { LeaderlessContext } from '../context.js';
import { NodeClock } from '../crdt/node-clock.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { type LeaderlessPeers, type PeerFailure, PeerRequest } from '../nodes/peers.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { readUpdateBatch, type UpdateBatchItem } from '../replicas/update-batch.js';
import { scanKeys } from './key-ranges.js';

/** The delay before a sync starts. Writes that were in flight when the peer sent its clock arrive during it. */
const syncStartDelayMs = 300;
/** The timeout of a request doubles within these bounds, until a peer with a slow disk can finish a sync. */
const [minTimeoutMs, maxTimeoutMs] = [5000, 320_000];
const typicalObjectBytes = 512;
const diskPollIntervalMs = 100;
/** The maximum number of catch-up rounds at the end of a full sync. After that, another full sync starts later. */
const maxCatchUpRounds = 5;

const fullSyncNameOf = (node: NodeId): string => `${node} full`;

export type SyncClientDeps = LeaderlessContext & {
  readonly maxBytesPerSecond: () => number;
  /** The last node clock that `node` reported for the shard. */
  readonly clockOf: (node: NodeId, shardId: ShardId) => NodeClock | undefined;
  /** Called when a reachable node has not responded to a request for the shard's missing dots. */
  readonly onIgnored: (node: NodeId, shardId: ShardId) => void;
};

export class SyncClient {
  /** The shards whose sync is scheduled or running. */
  private readonly syncingShards = new Set<ShardId>();
  private fullSyncQueue = new Map<NodeId, Set<ShardId>>();
  /** The timeouts that were raised, by the name of the sync. Each lasts until that sync succeeds. */
  private readonly raisedTimeoutsMs = new Map<string, number>();
  private isFullSyncing = false;
  private isStopped = false;
  /**
   * The last session number. It starts at random, because a peer remembers by session which objects it has sent, even
   * across a restart of this node.
   */
  private lastSessionId: number;
  readonly counters = { eventsCaughtUp: 0, copyBytesReceived: 0, copiesFilled: 0 };

  constructor(private readonly deps: SyncClientDeps) {
    this.lastSessionId = deps.random.nextU32();
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Schedules a sync from `node`, which has dots that the local replica lacks. */
  scheduleSync(replica: StoredReplica, node: NodeId): void {
    const { shardId } = replica;
    if (this.syncingShards.has(shardId) || this.isStopped) return;
    this.syncingShards.add(shardId);
    this.deps.clock.after(syncStartDelayMs, () => {
      const peerClock = this.deps.clockOf(node, shardId);
      const isBehind = peerClock !== undefined && (replica.isDamaged || !replica.state.clock.includes(peerClock));
      if (!isBehind || replica.isRemoved || this.isStopped) this.syncingShards.delete(shardId);
      else if (replica.isDamaged) this.queueFullSync(node, shardId);
      else void this.catchUp(replica, node).catch(this.deps.onFatal);
    });
  }

  private async catchUp(replica: StoredReplica, node: NodeId): Promise<void> {
    const needsFullSync = await this.fetchMissingDots(replica, node, () => replica.state.clock);
    if (needsFullSync) this.queueFullSync(node, replica.shardId);
    else this.syncingShards.delete(replica.shardId);
  }

  /**
   * Fetches the objects of all dots that `clock` lacks. Returns true if the peer no longer knows the keys of some of
   * them.
   */
  private async fetchMissingDots(replica: StoredReplica, node: NodeId, clock: () => NodeClock): Promise<boolean> {
    const { shardId } = replica;
    const session = ++this.lastSessionId;
    const syncName = `${node} ${shardId}`;
    let fromChunk = 1;
    for (let step = 1; ; step++) {
      const response = await this.requestWithBackoff(node, syncName, PeerRequest.MissingDots, (writer) => {
        writer.varint(shardId);
        writer.varint(session);
        writer.varint(step);
        writer.varint(fromChunk);
        clock().write(writer);
      });
      if (response === undefined && !this.deps.peers.isUnreachable(node)) this.deps.onIgnored(node, shardId);
      if (response === undefined || replica.isRemoved || this.isStopped) return false;
      const nextChunk = response.varint();
      const needsFullSync = response.u8() === 1;
      const encoded = response.lengthPrefixed();
      this.counters.copyBytesReceived += encoded.length;
      if (encoded.length > 0) {
        const updateBatch = readUpdateBatch(recordReaderOf(encoded));
        this.counters.eventsCaughtUp += updateBatch.items.reduce((sum, { dots }) => sum + dots.length / 2, 0);
        await new Promise<void>((resolve) => replica.applyUpdateBatch(updateBatch, encoded, resolve));
        await this.throttle(encoded.length);
      }
      if (nextChunk === 0) {
        this.raisedTimeoutsMs.delete(syncName);
        return needsFullSync;
      }
      fromChunk = nextChunk;
    }
  }

  private async requestWithBackoff(
    node: NodeId,
    syncName: string,
    request: PeerRequest,
    write: Parameters<LeaderlessPeers['sendRequest']>[2],
  ): Promise<ByteReader | undefined> {
    const { clock, peers, isDiskBehind } = this.deps;
    // A response is applied without waiting for the disk, so a sync that is faster than the disk would fill the memory.
    while (isDiskBehind()) {
      await pause(clock, diskPollIntervalMs);
      if (this.isStopped) return undefined;
    }
    const timeoutMs = this.raisedTimeoutsMs.get(syncName) ?? minTimeoutMs;
    const response = await new Promise<ByteReader | PeerFailure>((resolve) =>
      peers.sendRequest(node, request, write, resolve, timeoutMs),
    );
    if (response === 'silent' && !peers.isUnreachable(node))
      this.raisedTimeoutsMs.set(syncName, Math.min(2 * timeoutMs, maxTimeoutMs));
    return typeof response === 'string' ? undefined : response;
  }

  /** Throttles the sync to the cluster's snapshot rate, so that it does not delay clients and other nodes. */
  private throttle(bytes: number): Promise<void> {
    const { clock, maxBytesPerSecond } = this.deps;
    return pause(clock, Math.max(1, (1000 * bytes) / maxBytesPerSecond()));
  }

  /**
   * Queues a full sync. Shards with the same source are synced together, so that the source scans its keys only once.
   */
  private queueFullSync(node: NodeId, shardId: ShardId): void {
    const queuedShards = this.fullSyncQueue.get(node);
    if (queuedShards === undefined) this.fullSyncQueue.set(node, new Set([shardId]));
    else queuedShards.add(shardId);
    if (this.isFullSyncing) return;
    this.isFullSyncing = true;
    this.deps.clock.after(syncStartDelayMs, () => void this.runFullSyncs().catch(this.deps.onFatal));
  }

  private async runFullSyncs(): Promise<void> {
    for (const [node, shards] of this.fullSyncQueue) {
      this.fullSyncQueue.delete(node);
      const replicas = [...shards].flatMap((shardId) => this.deps.localReplicas.get(shardId) ?? []);
      await this.fullSync(node, replicas).catch(this.deps.onFatal);
      for (const shardId of shards) this.syncingShards.delete(shardId);
    }
    this.isFullSyncing = false;
    if (this.fullSyncQueue.size > 0) await this.runFullSyncs();
  }

  private async fullSync(node: NodeId, replicas: readonly StoredReplica[]): Promise<void> {
    const { logger, buckets } = this.deps;
    const shards = replicas.map(({ shardId }) => shardId);
    logger.info({ from: node, shards }, 'starting a full sync of leaderless replicas');
    const clocksResponse = await this.requestWithBackoff(
      node,
      fullSyncNameOf(node),
      PeerRequest.FullSyncRange,
      (writer) => writeRangeRequest(writer, shards, 0, emptyBytes),
    );
    if (clocksResponse === undefined) return;
    const clocks = new Map(shards.map((shardId) => [shardId, readOptionalClock(clocksResponse)]));
    const syncedReplicas = replicas.filter(({ shardId }) => clocks.get(shardId) !== undefined);
    const progress = new FullSyncProgress(this.deps.preferenceList.shardCount);
    for (const { state, shardId } of syncedReplicas) {
      state.fullSync = {
        seenDots: (clocks.get(shardId) as NodeClock).base,
        isDone: (key) => progress.isKeySynced(key),
      };
    }
    const isComplete = await this.syncBuckets(node, syncedReplicas, buckets(), progress);
    if (isComplete) this.raisedTimeoutsMs.delete(fullSyncNameOf(node));
    for (const replica of syncedReplicas) {
      // `fullSync`, the state of the full sync, is cleared if more damage is found during the sync. The replica then no
      // longer knows which entries its peers had replaced, so the sync does not count.
      const isSyncValid = isComplete && replica.state.fullSync !== undefined;
      const isSynced =
        isSyncValid && (await this.finishFullSync(replica, node, clocks.get(replica.shardId) as NodeClock));
      if (isSynced) this.counters.copiesFilled++;
      replica.state.fullSync = undefined;
    }
    logger.info({ from: node, shards, isWhole: isComplete }, 'the full sync of leaderless replicas has ended');
  }

  /** Adopts the peer's clock, after fetching the dots that the peer received during the full sync. */
  private async finishFullSync(replica: StoredReplica, node: NodeId, clock: NodeClock): Promise<boolean> {
    const combinedClock = (): NodeClock => {
      const mergedClock = replica.state.clock.copy();
      mergedClock.addAll(clock);
      return mergedClock;
    };
    for (let round = 0; round < maxCatchUpRounds && !replica.isRemoved && !this.isStopped; round++) {
      if (replica.adoptClock(clock, replica.isComplete)) return true;
      await this.fetchMissingDots(replica, node, combinedClock);
    }
    return false;
  }

  private async syncBuckets(
    node: NodeId,
    replicas: readonly StoredReplica[],
    buckets: readonly MapBucket[],
    progress: FullSyncProgress,
  ): Promise<boolean> {
    for (const { id } of buckets) {
      for (let after = emptyBytes; ;) {
        if (this.isStopped) return false;
        const nextAfter = await this.syncRange(node, replicas, id, after, progress);
        if (nextAfter === undefined) return false;
        if (nextAfter.length === 0) break;
        after = nextAfter;
      }
      progress.markBucketDone(id);
    }
    return true;
  }

  /**
   * Syncs one range. Returns the key after which the next range starts, an empty buffer at the end of the bucket, or
   * undefined if the peer does not respond.
   */
  private async syncRange(
    node: NodeId,
    replicas: readonly StoredReplica[],
    bucketId: BucketId,
    after: Buffer,
    progress: FullSyncProgress,
  ): Promise<Buffer | undefined> {
    const { store, preferenceList } = this.deps;
    const shards = replicas.map(({ shardId }) => shardId);
    const response = await this.requestWithBackoff(node, fullSyncNameOf(node), PeerRequest.FullSyncRange, (writer) =>
      writeRangeRequest(writer, shards, bucketId, after),
    );
    if (response === undefined) return undefined;
    const upTo = response.lengthPrefixed();
    const updateBatches = shards.map(() => {
      const encoded = response.lengthPrefixed();
      this.counters.copyBytesReceived += encoded.length;
      return readUpdateBatch(recordReaderOf(encoded));
    });
    await Promise.all(replicas.map((replica) => replica.lock()));
    try {
      // After a split the full sync starts again, for each half.
      if (progress.shardCount !== preferenceList.shardCount) return undefined;
      const localKeys = await scanKeys(store, bucketId, after, upTo, (key) =>
        shards.includes(preferenceList.shardOf({ key })),
      );
      for (const [index, replica] of replicas.entries()) {
        const updateBatch = updateBatches[index];
        if (updateBatch === undefined) continue;
        const receivedKeys = new Set(updateBatch.items.map(({ key }: UpdateBatchItem) => key.key.toString('latin1')));
        const localOnlyKeys = localKeys.filter(
          (key) => preferenceList.shardOf({ key }) === replica.shardId && !receivedKeys.has(key.toString('latin1')),
        );
        const keys: readonly ObjectKey[] = localOnlyKeys.map((key) => ({ bucketId, key }));
        await replica.applySyncRange(updateBatch, keys);
      }
      progress.recordRange(bucketId, upTo);
    } finally {
      for (const replica of replicas) replica.unlock();
    }
    await this.throttle(updateBatches.reduce((sum, { items }) => sum + items.length * typicalObjectBytes, 0));
    return upTo;
  }
}

/** Tracks which keys a full sync has finished. */
class FullSyncProgress {
  private readonly finishedBuckets = new Set<BucketId>();
  private currentBucket: BucketId | undefined;
  private upTo = emptyBytes;

  /** `shardCount` identifies the layout in which the sync began. */
  constructor(readonly shardCount: number) {}

  recordRange(bucketId: BucketId, upTo: Buffer): void {
    if (upTo.length === 0) this.finishedBuckets.add(bucketId);
    this.currentBucket = bucketId;
    this.upTo = upTo;
  }

  markBucketDone(bucketId: BucketId): void {
    this.finishedBuckets.add(bucketId);
  }

  isKeySynced({ bucketId, key }: ObjectKey): boolean {
    return (
      this.finishedBuckets.has(bucketId) || (bucketId === this.currentBucket && Buffer.compare(key, this.upTo) <= 0)
    );
  }
}

function writeRangeRequest(
  writer: Parameters<Parameters<LeaderlessPeers['sendRequest']>[2]>[0],
  shards: readonly ShardId[],
  bucketId: number,
  after: Buffer,
): void {
  writer.varint(shards.length);
  for (const shardId of shards) writer.varint(shardId);
  writer.varint(bucketId);
  writer.lengthPrefixed(after);
}

const readOptionalClock = (reader: ByteReader): NodeClock | undefined =>
  reader.u8() === 0 ? undefined : NodeClock.read(reader);
