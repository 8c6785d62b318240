/**
 * Brings a copy what others have and it has not: the objects of the events that it lacks. Where nobody remembers which keys those were about,
 * the copy is filled: stretch by stretch it gets all that another one has.
 *
 * Invariants:
 * 1. One shard is brought up from one node at a time: two would send the same.
 * 2. A filled copy takes over the other's clock of before the first stretch, once the last one is in its log.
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
import { type LeaderlessPeers, Question } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { readUpdateBatch, type UpdateBatchItem } from '../replicas/update-batch.js';
import { scanKeys } from './key-ranges.js';

/** What is on its way when a clock is told arrives by itself. */
const graceMs = 300;
const patienceMs = 5000;
const usualObjectBytes = 512;
/** Beyond it another fill is begun later. */
const maxFinishes = 5;

export type SyncClientParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly store: StateMachine;
  readonly maxBytesPerSecond: () => number;
  /** Leaderless ones there are. */
  readonly buckets: () => readonly MapBucket[];
  /** What is still lacking of what the node has told. */
  readonly clockOf: (node: NodeId, shardId: ShardId) => NodeClock | undefined;
  readonly onFatal: (error: unknown) => void;
};

export class SyncClient {
  /** Shards that are waited for or brought up. */
  private readonly busy = new Set<ShardId>();
  private toFill = new Map<NodeId, Set<ShardId>>();
  private isFilling = false;
  private isStopped = false;
  /** Drawn anew in each life: who gives objects remembers by it which of them are here. */
  private sessions: number;
  readonly counters = { eventsCaughtUp: 0, copyBytesReceived: 0, copiesFilled: 0 };

  constructor(private readonly parts: SyncClientParts) {
    this.sessions = parts.random.nextU32();
  }

  stop(): void {
    this.isStopped = true;
  }

  /** The node has something that the copy lacks. */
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

  /** Objects of all events that the clock lacks. Gives whether the node does not remember which keys some of them were about. */
  private async takeMissing(copy: StoredReplica, node: NodeId, clock: () => NodeClock): Promise<boolean> {
    const { shardId } = copy;
    const session = ++this.sessions;
    let from = 1;
    for (let step = 1; ; step++) {
      const answer = await this.ask(node, Question.Missing, (writer) => {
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
        const parcel = readUpdateBatch(new ByteReader(encoded));
        this.counters.eventsCaughtUp += parcel.items.reduce((sum, { events }) => sum + events.length / 2, 0);
        await new Promise<void>((resolve) => copy.receive(parcel, encoded, resolve));
        await this.rest(encoded.length);
      }
      if (next === 0) return isForgotten;
      from = next;
    }
  }

  private ask(
    node: NodeId,
    question: Question,
    write: Parameters<LeaderlessPeers['ask']>[2],
  ): Promise<ByteReader | undefined> {
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        question,
        write,
        (answer) => resolve(typeof answer === 'string' ? undefined : answer),
        patienceMs,
      ),
    );
  }

  /** So that users and other nodes are not kept waiting: the cluster's setting for snapshots holds here as well. */
  private rest(bytes: number): Promise<void> {
    const { clock, maxBytesPerSecond } = this.parts;
    return pause(clock, Math.max(1, (1000 * bytes) / maxBytesPerSecond()));
  }

  /** Shards that are to be filled from one node are filled together: it reads all its keys once. */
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
    logger.info({ from: node, shards }, 'filling leaderless copies from another node');
    const begun = await this.ask(node, Question.Stretch, (writer) =>
      writeStretchQuestion(writer, shards, 0, emptyBytes),
    );
    if (begun === undefined) return;
    const clocks = new Map(shards.map((shardId) => [shardId, readOptionalClock(begun)]));
    const filled = copies.filter(({ shardId }) => clocks.get(shardId) !== undefined);
    const done = new Progress();
    for (const { copy, shardId } of filled) {
      copy.floor = { seen: (clocks.get(shardId) as NodeClock).base, isDone: (key) => done.has(key) };
    }
    const isWhole = await this.fillBuckets(node, filled, buckets(), done);
    for (const copy of filled) {
      // Without it something more did not read meanwhile: that is there by now, but what others had replaced is not known any more.
      const isCertain = isWhole && copy.copy.floor !== undefined;
      const isFilled = isCertain && (await this.finish(copy, node, clocks.get(copy.shardId) as NodeClock));
      if (isFilled) this.counters.copiesFilled++;
      copy.copy.floor = undefined;
    }
    logger.info({ from: node, shards, isWhole }, 'leaderless copies are filled');
  }

  /** What the other one got since the beginning has to be here as well. */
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
        const next = await this.fillStretch(node, copies, id, after, done);
        if (next === undefined) return false;
        if (next.length === 0) break;
        after = next;
      }
      done.bucketDone(id);
    }
    return true;
  }

  /** Where the next stretch begins, empty: nowhere; undefined: the node is gone. */
  private async fillStretch(
    node: NodeId,
    copies: readonly StoredReplica[],
    bucketId: BucketId,
    after: Buffer,
    done: Progress,
  ): Promise<Buffer | undefined> {
    const { store, places } = this.parts;
    const shards = copies.map(({ shardId }) => shardId);
    const answer = await this.ask(node, Question.Stretch, (writer) =>
      writeStretchQuestion(writer, shards, bucketId, after),
    );
    if (answer === undefined) return undefined;
    const upTo = answer.piece();
    const parcels = shards.map(() => readUpdateBatch(new ByteReader(answer.piece())));
    await Promise.all(copies.map((copy) => copy.hold()));
    try {
      const own = await scanKeys(store, bucketId, after, upTo, (key) => shards.includes(places.shardOf({ key })));
      for (const [at, copy] of copies.entries()) {
        const parcel = parcels[at];
        if (parcel === undefined) continue;
        const given = new Set(parcel.items.map(({ key }: UpdateBatchItem) => key.key.toString('latin1')));
        const others = own.filter(
          (key) => places.shardOf({ key }) === copy.shardId && !given.has(key.toString('latin1')),
        );
        const keys: readonly ObjectKey[] = others.map((key) => ({ bucketId, key }));
        this.counters.copyBytesReceived += parcel.items.length;
        await copy.receiveStretch(parcel, keys);
      }
      done.note(bucketId, upTo);
    } finally {
      for (const copy of copies) copy.release();
    }
    await this.rest(parcels.reduce((sum, { items }) => sum + items.length * usualObjectBytes, 0));
    return upTo;
  }
}

/** Which keys of a fill are done. */
class Progress {
  private readonly buckets = new Set<BucketId>();
  private current: BucketId | undefined;
  private upTo = emptyBytes;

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

function writeStretchQuestion(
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
