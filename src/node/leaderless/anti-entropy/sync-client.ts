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
import {
  type BucketId,
  type Clock,
  emptyBytes,
  type Logger,
  type NodeId,
  pause,
  type Random,
  type ShardId,
} from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { ByteReader } from '../crdt/bytes.js';
import { NodeClock } from '../crdt/node-clock.js';
import { type Failure, type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { readUpdateBatch, type UpdateBatchItem } from '../replicas/update-batch.js';
import { scanKeys } from './key-ranges.js';

/** The delay before a sync starts. Writes that were in flight when the peer sent its clock arrive during it. */
const graceMs = 300;
/** The timeout of a request doubles within these bounds, until a peer with a slow disk can finish a sync. */
const [minTimeoutMs, maxTimeoutMs] = [5000, 320_000];
const usualObjectBytes = 512;
/** The maximum number of catch-up rounds at the end of a full sync. After that, another full sync starts later. */
const maxFinishes = 5;

const fullSyncFrom = (node: NodeId): string => `${node} full`;

export type SyncClientParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly store: StateMachine;
  readonly maxBytesPerSecond: () => number;
  /** The existing leaderless buckets. */
  readonly buckets: () => readonly MapBucket[];
  /** The last node clock that `node` reported for the shard. */
  readonly clockOf: (node: NodeId, shardId: ShardId) => NodeClock | undefined;
  readonly onFatal: (error: unknown) => void;
};

export class SyncClient {
  /** The shards whose sync is scheduled or running. */
  private readonly busy = new Set<ShardId>();
  private toFill = new Map<NodeId, Set<ShardId>>();
  /** The timeouts that were raised, by the name of the sync. Each lasts until that sync succeeds. */
  private readonly timeoutsMs = new Map<string, number>();
  private isFilling = false;
  private isStopped = false;
  /**
   * The last session number. It starts at random, because a peer remembers by session which objects it has sent, even
   * across a restart of this node.
   */
  private sessions: number;
  readonly counters = { eventsCaughtUp: 0, copyBytesReceived: 0, copiesFilled: 0 };

  constructor(private readonly parts: SyncClientParts) {
    this.sessions = parts.random.nextU32();
  }

  stop(): void {
    this.isStopped = true;
  }

  /** Schedules a sync from `node`, which has dots that the local replica lacks. */
  begin(copy: StoredReplica, node: NodeId): void {
    const { shardId } = copy;
    if (this.busy.has(shardId) || this.isStopped) return;
    this.busy.add(shardId);
    this.parts.clock.after(graceMs, () => {
      const theirs = this.parts.clockOf(node, shardId);
      const isBehind = theirs !== undefined && (copy.isDoubted || !copy.copy.clock.includes(theirs));
      if (!isBehind || copy.isGone || this.isStopped) this.busy.delete(shardId);
      else if (copy.isDoubted) this.fillLater(node, shardId);
      else void this.catchUp(copy, node).catch(this.parts.onFatal);
    });
  }

  private async catchUp(copy: StoredReplica, node: NodeId): Promise<void> {
    const isForgotten = await this.takeMissing(copy, node, () => copy.copy.clock);
    if (isForgotten) this.fillLater(node, copy.shardId);
    else this.busy.delete(copy.shardId);
  }

  /**
   * Fetches the objects of all dots that `clock` lacks. Returns true if the peer no longer knows the keys of some of
   * them.
   */
  private async takeMissing(copy: StoredReplica, node: NodeId, clock: () => NodeClock): Promise<boolean> {
    const { shardId } = copy;
    const session = ++this.sessions;
    const sync = `${node} ${shardId}`;
    let from = 1;
    for (let step = 1; ; step++) {
      const answer = await this.ask(node, sync, PeerRequest.Missing, (writer) => {
        writer.count(shardId);
        writer.count(session);
        writer.count(step);
        writer.count(from);
        clock().write(writer);
      });
      if (answer === undefined || copy.isGone || this.isStopped) return false;
      const next = answer.count();
      const isForgotten = answer.u8() === 1;
      const encoded = answer.piece();
      this.counters.copyBytesReceived += encoded.length;
      if (encoded.length > 0) {
        const updateBatch = readUpdateBatch(new ByteReader(encoded));
        this.counters.eventsCaughtUp += updateBatch.items.reduce((sum, { events }) => sum + events.length / 2, 0);
        await new Promise<void>((resolve) => copy.receive(updateBatch, encoded, resolve));
        await this.rest(encoded.length);
      }
      if (next === 0) {
        this.timeoutsMs.delete(sync);
        return isForgotten;
      }
      from = next;
    }
  }

  private async ask(
    node: NodeId,
    sync: string,
    request: PeerRequest,
    write: Parameters<LeaderlessPeers['ask']>[2],
  ): Promise<ByteReader | undefined> {
    const { peers } = this.parts;
    const timeoutMs = this.timeoutsMs.get(sync) ?? minTimeoutMs;
    const answer = await new Promise<ByteReader | Failure>((resolve) =>
      peers.ask(node, request, write, resolve, timeoutMs),
    );
    if (answer === 'silent' && !peers.isAway(node)) this.timeoutsMs.set(sync, Math.min(2 * timeoutMs, maxTimeoutMs));
    return typeof answer === 'string' ? undefined : answer;
  }

  /** Throttles the sync to the cluster's snapshot rate, so that it does not delay clients and other nodes. */
  private rest(bytes: number): Promise<void> {
    const { clock, maxBytesPerSecond } = this.parts;
    return pause(clock, Math.max(1, (1000 * bytes) / maxBytesPerSecond()));
  }

  /**
   * Queues a full sync. Shards with the same source are synced together, so that the source scans its keys only once.
   */
  private fillLater(node: NodeId, shardId: ShardId): void {
    const known = this.toFill.get(node);
    if (known === undefined) this.toFill.set(node, new Set([shardId]));
    else known.add(shardId);
    if (this.isFilling) return;
    this.isFilling = true;
    this.parts.clock.after(graceMs, () => void this.fillAll().catch(this.parts.onFatal));
  }

  private async fillAll(): Promise<void> {
    for (const [node, shards] of this.toFill) {
      this.toFill.delete(node);
      const copies = [...shards].flatMap((shardId) => this.parts.copies.get(shardId) ?? []);
      await this.fill(node, copies).catch(this.parts.onFatal);
      for (const shardId of shards) this.busy.delete(shardId);
    }
    this.isFilling = false;
    if (this.toFill.size > 0) await this.fillAll();
  }

  private async fill(node: NodeId, copies: readonly StoredReplica[]): Promise<void> {
    const { logger, buckets } = this.parts;
    const shards = copies.map(({ shardId }) => shardId);
    logger.info({ from: node, shards }, 'starting a full sync of leaderless replicas');
    const begun = await this.ask(node, fullSyncFrom(node), PeerRequest.Stretch, (writer) =>
      writeRangeRequest(writer, shards, 0, emptyBytes),
    );
    if (begun === undefined) return;
    const clocks = new Map(shards.map((shardId) => [shardId, readOptionalClock(begun)]));
    const filled = copies.filter(({ shardId }) => clocks.get(shardId) !== undefined);
    const done = new Progress(this.parts.places.shardCount);
    for (const { copy, shardId } of filled) {
      copy.floor = { seen: (clocks.get(shardId) as NodeClock).base, isDone: (key) => done.has(key) };
    }
    const isWhole = await this.fillBuckets(node, filled, buckets(), done);
    if (isWhole) this.timeoutsMs.delete(fullSyncFrom(node));
    for (const copy of filled) {
      // `floor`, the state of the full sync, is cleared if more damage is found during the sync. The replica then no
      // longer knows which entries its peers had replaced, so the sync does not count.
      const isCertain = isWhole && copy.copy.floor !== undefined;
      const isFilled = isCertain && (await this.finish(copy, node, clocks.get(copy.shardId) as NodeClock));
      if (isFilled) this.counters.copiesFilled++;
      copy.copy.floor = undefined;
    }
    logger.info({ from: node, shards, isWhole }, 'the full sync of leaderless replicas has ended');
  }

  /** Adopts the peer's clock, after fetching the dots that the peer received during the full sync. */
  private async finish(copy: StoredReplica, node: NodeId, clock: NodeClock): Promise<boolean> {
    const both = (): NodeClock => {
      const all = copy.copy.clock.copy();
      all.addAll(clock);
      return all;
    };
    for (let times = 0; times < maxFinishes && !copy.isGone && !this.isStopped; times++) {
      if (copy.adopt(clock, copy.isWhole)) return true;
      await this.takeMissing(copy, node, both);
    }
    return false;
  }

  private async fillBuckets(
    node: NodeId,
    copies: readonly StoredReplica[],
    buckets: readonly MapBucket[],
    done: Progress,
  ): Promise<boolean> {
    for (const { id } of buckets) {
      for (let after = emptyBytes; ; ) {
        if (this.isStopped) return false;
        const next = await this.fillRange(node, copies, id, after, done);
        if (next === undefined) return false;
        if (next.length === 0) break;
        after = next;
      }
      done.bucketDone(id);
    }
    return true;
  }

  /**
   * Syncs one range. Returns the key after which the next range starts, an empty buffer at the end of the bucket, or
   * undefined if the peer does not respond.
   */
  private async fillRange(
    node: NodeId,
    copies: readonly StoredReplica[],
    bucketId: BucketId,
    after: Buffer,
    done: Progress,
  ): Promise<Buffer | undefined> {
    const { store, places } = this.parts;
    const shards = copies.map(({ shardId }) => shardId);
    const answer = await this.ask(node, fullSyncFrom(node), PeerRequest.Stretch, (writer) =>
      writeRangeRequest(writer, shards, bucketId, after),
    );
    if (answer === undefined) return undefined;
    const upTo = answer.piece();
    const updateBatches = shards.map(() => readUpdateBatch(new ByteReader(answer.piece())));
    await Promise.all(copies.map((copy) => copy.hold()));
    try {
      // After a split the full sync starts again, for each half.
      if (done.shardCount !== places.shardCount) return undefined;
      const own = await scanKeys(store, bucketId, after, upTo, (key) => shards.includes(places.shardOf({ key })));
      for (const [at, copy] of copies.entries()) {
        const updateBatch = updateBatches[at];
        if (updateBatch === undefined) continue;
        const given = new Set(updateBatch.items.map(({ key }: UpdateBatchItem) => key.key.toString('latin1')));
        const others = own.filter(
          (key) => places.shardOf({ key }) === copy.shardId && !given.has(key.toString('latin1')),
        );
        const keys: readonly ObjectKey[] = others.map((key) => ({ bucketId, key }));
        this.counters.copyBytesReceived += updateBatch.items.length;
        await copy.receiveStretch(updateBatch, keys);
      }
      done.note(bucketId, upTo);
    } finally {
      for (const copy of copies) copy.release();
    }
    await this.rest(updateBatches.reduce((sum, { items }) => sum + items.length * usualObjectBytes, 0));
    return upTo;
  }
}

/** Tracks which keys a full sync has finished. */
class Progress {
  private readonly buckets = new Set<BucketId>();
  private current: BucketId | undefined;
  private upTo = emptyBytes;

  /** `shardCount` identifies the layout in which the sync began. */
  constructor(readonly shardCount: number) {}

  note(bucketId: BucketId, upTo: Buffer): void {
    if (upTo.length === 0) this.buckets.add(bucketId);
    this.current = bucketId;
    this.upTo = upTo;
  }

  bucketDone(bucketId: BucketId): void {
    this.buckets.add(bucketId);
  }

  has({ bucketId, key }: ObjectKey): boolean {
    return this.buckets.has(bucketId) || (bucketId === this.current && Buffer.compare(key, this.upTo) <= 0);
  }
}

function writeRangeRequest(
  writer: Parameters<Parameters<LeaderlessPeers['ask']>[2]>[0],
  shards: readonly ShardId[],
  bucketId: number,
  after: Buffer,
): void {
  writer.count(shards.length);
  for (const shardId of shards) writer.count(shardId);
  writer.count(bucketId);
  writer.piece(after);
}

const readOptionalClock = (reader: ByteReader): NodeClock | undefined =>
  reader.u8() === 0 ? undefined : NodeClock.read(reader);
