/**
 * The write coordinator, with a sloppy quorum. It writes to the local replica, sends the resulting object to the other
 * replicas in parallel, and responds once W nodes have it on disk. If too few replicas respond, the next nodes
 * clockwise on the ring take the write as fallback replicas. Hinted handoff later moves it to the replicas
 * (`../anti-entropy/clock-exchange.ts`).
 *
 * Invariants:
 * 1. A write gets one dot and one response, whatever happens to its replication.
 * 2. Only acknowledgements of data on disk count. A fallback replica does not count as a replica.
 * 3. A strict removal without a context first reads enough replicas to see every write that met its quorum.
 * 4. A strict write never responds with `quorum: missed`. A strict removal is refused if a read without a quorum could
 *    leave it without effect.
 */
import { type Clock, isRingraftError, levelFor, lowest, type NodeId } from '../../../base/index.js';
import { maxSides, OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import {
  type CausalContext,
  contextOf,
  decodeCausalContext,
  encodeCausalContext,
  encodeContextAfter,
} from '../crdt/causal-context.js';
import { type CrdtObject, hasSameEntries } from '../crdt/crdt-object.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import { noContext } from '../crdt/version-vector.js';
import type { ClockPoll } from '../nodes/clock-poll.js';
import type { ClusterTime } from '../nodes/cluster-time.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { isRefusal, type Written } from '../replicas/replica-state.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch } from '../replicas/update-batch.js';
import { type CoordinatedRequest, refusal } from './coordinated-request.js';
import type { LargeObjects } from './large-objects.js';
import type { ReadCoordinator, ReplicaView } from './reads.js';
import { Round, type Waiting } from './round.js';

export type WriteCoordinatorParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly times: HybridClock;
  readonly time: ClusterTime;
  readonly poll: ClockPoll;
  readonly reads: Pick<ReadCoordinator, 'look'>;
  readonly large: LargeObjects;
};

/** The responses to the read before a write, and the number that make its quorum. */
type QuorumRead = { readonly views: readonly ReplicaView[]; readonly needed: number };
type Begin = (copy: StoredReplica, read?: QuorumRead) => void;

/** The operations that have no effect on a value that the coordinator has not seen. */
const removals: ReadonlySet<OperationKind> = new Set([
  OperationKind.Delete,
  OperationKind.Remove,
  OperationKind.Disable,
  OperationKind.Touch,
]);

const actsOnExisting = ({ operation, edits }: CoordinatedRequest): boolean =>
  edits?.some(({ kind, members }) => removals.has(kind) || [...(members?.values() ?? [])].includes(false)) ??
  removals.has(operation.kind);

/** Whether the write replaces the whole key, in which case it normally need not read the key's current object. */
const isOverwrite = ({ operation, bucket }: CoordinatedRequest, context: CausalContext | undefined): boolean =>
  operation.kind === OperationKind.Put && context === undefined && bucket.merging.kind !== 'map';

const hasRegisters = ({ bucket: { merging } }: CoordinatedRequest): boolean =>
  merging.kind === 'newest' || merging.kind === 'map';

/** How long a coordinator that is no replica waits for a local fallback replica to write to. */
const maxWaitMs = 1000;

export class WriteCoordinator {
  /** The writes applied since the last flush, by replica. */
  private gathered = new Map<StoredReplica, Waiting[]>();
  readonly counters = { leaderlessWrites: 0, guestCopies: 0, quorumsMissed: 0 };

  constructor(private readonly parts: WriteCoordinatorParts) {}

  take(asked: CoordinatedRequest): void {
    const { copies, places, poll, time, large } = this.parts;
    if (!poll.check() && this.dependsOnTime(asked)) {
      poll.afterPoll(() => this.take(asked));
      return;
    }
    const shardId = this.shardOf(asked);
    if (copies.defers(shardId, () => this.take(asked))) return;
    const wrong = this.obstacleTo(asked);
    if (wrong !== undefined) {
      asked.answer(wrong);
      return;
    }
    const given = this.contextOf(asked);
    if (given === undefined) return;
    const { context } = given;
    const begin = this.beginning(asked, context);
    const isReplica = places.isReplica(shardId);
    const run = (copy: StoredReplica): void => {
      // A coordinator that is not a replica skips the queue for large objects: it reads from peers first, which send
      // only a few large objects at a time.
      if (isReplica && this.waitsForTurn(copy, asked, context)) return;
      // A write supersedes the versions in its causal context or, without one, the key's current versions. If the local
      // replica lacks some of them, peers are read first.
      const isHere =
        context === undefined ? places.isReplica(shardId) && copy.isWhole : copy.copy.knows(asked.key, context);
      // While no peer has confirmed the wall clock, a write is certain to be newer than the current value only if it
      // has read that value.
      const isBlind = !time.isConfirmed && hasRegisters(asked);
      if (isHere && !isBlind && !this.readsQuorumFirst(asked, context)) begin(copy);
      else this.lookFirst(asked, context, begin);
    };
    // On a node that is not a replica, the timer in `beginning` limits the wait.
    const caller = isReplica
      ? { instead: () => large.insteadOfReading(asked, isOverwrite(asked, context) ? undefined : this.retry) }
      : undefined;
    copies.with(shardId, (copy) => copy.do([asked.key], () => run(copy), caller));
  }

  private waitsForTurn(copy: StoredReplica, asked: CoordinatedRequest, context: CausalContext | undefined): boolean {
    const { large } = this.parts;
    if (isOverwrite(asked, context)) return large.defers(asked, undefined, this.retry);
    return large.defersUnread(asked, this.retry) || large.defers(asked, copy.storedOf(asked.key), this.retry);
  }

  private readonly retry = (admitted: CoordinatedRequest): void => this.take(admitted);

  protected readsQuorumFirst(asked: CoordinatedRequest, context: CausalContext | undefined): boolean {
    return asked.isStrict && context === undefined && actsOnExisting(asked);
  }

  private lookFirst(asked: CoordinatedRequest, context: CausalContext | undefined, begin: Begin): void {
    const { copies, places, reads } = this.parts;
    const shardId = this.shardOf(asked);
    const { readQuorum, writeQuorum } = asked.bucket.merging;
    const needsQuorum = this.readsQuorumFirst(asked, context);
    const overlapping = Math.max(1, places.maxQuorumOf(shardId) - writeQuorum + 1);
    const needed = needsQuorum ? Math.min(readQuorum, overlapping) : readQuorum;
    // A strict removal must see every write that met its quorum, however small the read quorum is.
    const isRemoval = asked.isStrict && actsOnExisting(asked);
    reads.look(asked.key, isRemoval ? Math.max(needed, overlapping) : needed, (views) =>
      // The local replica may have been removed and created again, or split, during the read.
      copies.withKey(asked.key, (copy) => copy.do([asked.key], () => begin(copy, { views, needed }))),
    );
  }

  /**
   * Needs a feature level. An evicted tombstone may have superseded a write on only some replicas, and nodes of an
   * earlier release would not replicate the key again to repair that (`ReplicaState.announce`).
   */
  protected evictsTombstones(): boolean {
    return this.parts.places.supports('tombstoneEviction');
  }

  private ttlOf({ operation: { kind, ttlMs }, bucket }: CoordinatedRequest): number {
    if (kind === OperationKind.Increment && !this.parts.places.supports('counterExpiry')) return 0;
    return ttlMs || (takesBucketsTtl(kind) ? bucket.ttlMs : 0);
  }

  private dependsOnTime(asked: CoordinatedRequest): boolean {
    if (asked.edits?.some(({ ttlsMs }) => ttlsMs !== undefined)) return true;
    return asked.sent === undefined && (hasRegisters(asked) || this.ttlOf(asked) > 0);
  }

  /** Decodes the request's causal context. If it is invalid, refuses the request and returns undefined. */
  private contextOf({
    request,
    key,
    operation,
    answer,
  }: CoordinatedRequest): { readonly context: CausalContext | undefined } | undefined {
    try {
      return { context: request.context === undefined ? undefined : decodeCausalContext(request.context, key) };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      answer(refusal(operation.requestId, 'BAD_REQUEST', error.message, false));
      return undefined;
    }
  }

  private shardOf({ key }: CoordinatedRequest): StoredReplica['shardId'] {
    return this.parts.places.shardOf(key);
  }

  private wantedBy({ request, bucket }: CoordinatedRequest): number {
    return request.quorum || bucket.merging.writeQuorum;
  }

  /** Returns the refusal if the write must not be attempted. */
  private obstacleTo(asked: CoordinatedRequest): OperationResult | undefined {
    const { operation, bucket, isStrict, key } = asked;
    const { time, places, peers } = this.parts;
    const { requestId } = operation;
    const shardId = places.shardOf(key);
    const replicas = places.replicasOf(shardId);
    const wanted = this.wantedBy(asked);
    if (wanted > places.maxQuorumOf(shardId)) {
      const message = `the write quorum must be at most ${places.maxQuorumOf(shardId)}, the number of replicas, not ${wanted}`;
      return refusal(requestId, 'BAD_REQUEST', message, false);
    }
    if (operation.kind === OperationKind.Increment && operation.ttlMs > 0 && !places.supports('counterExpiry')) {
      const message = `a TTL on a counter requires feature level ${levelFor('counterExpiry')}; upgrade all nodes`;
      return refusal(requestId, 'BAD_REQUEST', message, false);
    }
    if (time.isUnknown && this.dependsOnTime(asked)) {
      const message = `the clock of node ${places.nodeId} is behind the timestamps of its data, and it cannot get the time from another node; correct the clock, or start the other nodes`;
      return refusal(requestId, 'BUSY', message, false);
    }
    const delay = this.parts.large.delayOf(asked);
    if (delay !== undefined) return refusal(requestId, 'BUSY', delay, false);
    if (!isStrict) return undefined;
    const there = replicas.filter((node) => node === places.nodeId || !peers.isAway(node)).length;
    if (there >= wanted) return undefined;
    const message = `nothing was written: ${there} of ${wanted} required replicas of bucket ${bucket.name} can be reached; check that the nodes are up`;
    return refusal(requestId, 'NO_QUORUM', message, false);
  }

  /**
   * Returns the function that applies the write. A coordinator that is no replica may first have to finish removing its
   * previous fallback replica, which is slow if that was large or the disk is damaged. It then responds with BUSY, so
   * that the client can try another node.
   */
  private beginning(asked: CoordinatedRequest, context: CausalContext | undefined): Begin {
    const { places, clock } = this.parts;
    if (places.isReplica(this.shardOf(asked))) return (copy, read) => this.writeNow(copy, asked, context, read);
    let isOver = false;
    const timer = clock.after(maxWaitMs, () => {
      isOver = true;
      asked.answer(
        refusal(asked.operation.requestId, 'BUSY', 'this node has no replica of the key yet; retry shortly', false),
      );
    });
    return (copy, read) => {
      timer.cancel();
      if (!isOver) this.writeNow(copy, asked, context, read);
    };
  }

  /** Whether the write may miss entries that it should replace, after a read that missed its quorum. */
  private mayMiss({ copy }: StoredReplica, asked: CoordinatedRequest, context: CausalContext | undefined): boolean {
    const { isStrict, key, bucket, operation } = asked;
    if (context === undefined) return this.readsQuorumFirst(asked, context);
    if (!isStrict) return !copy.knows(key, context);
    // A strict write is refused only if it could remain without effect.
    return actsOnExisting(asked) && !copy.reaches(key, bucket.merging.kind, operation.kind, context);
  }

  private writeNow(
    copy: StoredReplica,
    asked: CoordinatedRequest,
    context: CausalContext | undefined,
    read?: QuorumRead,
  ): void {
    const { time, times } = this.parts;
    const { operation, key, bucket, request } = asked;
    const isPartial = read !== undefined && read.views.length < read.needed && this.mayMiss(copy, asked, context);
    if (isPartial && asked.isStrict) {
      const message = `nothing was written: the write must first read ${read.needed} replicas, and ${read.views.length} responded; check that the nodes are up`;
      asked.answer(refusal(operation.requestId, 'NO_QUORUM', message, false));
      return;
    }
    const ttlMs = this.ttlOf(asked);
    const ttlStartMs = ttlMs > 0 || asked.edits !== undefined ? time.ttlStartMs() : 0;
    const change = {
      kind: operation.kind,
      field: request.field.toString('latin1'),
      value: operation.value,
      edits: asked.edits,
      ttlStartMs,
      expiresAtMs: ttlMs > 0 ? ttlStartMs + ttlMs : 0,
      context,
      maxBytes: this.parts.peers.maxBytes / maxSides,
      evictsTombstones: this.evictsTombstones(),
    };
    // Only `ReplicaMaintenance` removes expired values, because it checks the wall clocks of the replicas.
    const written =
      asked.sent !== undefined
        ? this.takeOver(copy, key, asked.sent)
        : copy.copy.write(key, bucket.merging.kind, change, time.wallMs(), times.next(), beforeAnyExpiryMs);
    if (isRefusal(written)) {
      const all = contextOf(copy.objectOf(key), copy.copy.seenOf(key));
      const seen = written.code === 'CONFLICT' ? encodeCausalContext(all, key) : undefined;
      asked.answer(refusal(operation.requestId, written.code, written.message, false, seen));
      return;
    }
    this.counters.leaderlessWrites++;
    if (written.events.length > 0) copy.noteLeaving(key, written.object, written.events);
    else if (read !== undefined && this.readsQuorumFirst(asked, context))
      this.repeatRemoval(copy, asked, written.object, read);
    const waiting = {
      asked,
      wasThere: written.wasThere,
      total: written.total,
      context: encodeContextAfter(context, written, key),
      wanted: this.wantedBy(asked),
      isPartial,
      isAnswered: false,
    };
    const known = this.gathered.get(copy);
    if (known === undefined) this.gathered.set(copy, [waiting]);
    else known.push(waiting);
    this.parts.journal.flushSoon();
  }

  /**
   * Replicates the key again under a new dot. There was nothing left to remove locally, but the earlier removal may not
   * have reached a quorum.
   */
  private repeatRemoval(
    copy: StoredReplica,
    asked: CoordinatedRequest,
    object: CrdtObject,
    { views }: QuorumRead,
  ): void {
    const having = views.filter((view) => view.isLasting && hasSameEntries(view.object, object));
    if (having.length >= this.wantedBy(asked)) return;
    for (const { key, events } of copy.copy.announce([asked.key])) copy.noteLeaving(key, object, events);
  }

  /** Merges the object that the other site sent. */
  private takeOver({ copy }: StoredReplica, key: ObjectKey, sent: CrdtObject): Written {
    for (const { timeUs } of sent.entries) if (timeUs > 0) this.parts.times.see(timeUs);
    return copy.takeOver(key, sent, beforeAnyExpiryMs);
  }

  /**
   * Called at the end of an event loop turn: appends the turn's writes to the log and sends them to the other replicas.
   */
  flush(): void {
    if (this.gathered.size === 0) return;
    const { gathered } = this;
    this.gathered = new Map();
    const { places, journal, peers, time } = this.parts;
    const toSend = new Map<NodeId, Sending[]>();
    const sinceMs = time.local.wallMs();
    for (const [copy, writes] of gathered) {
      const isFromReplica = places.isReplica(copy.shardId);
      const round = new Round(writes, isFromReplica);
      const isEnough = isFromReplica && writes.every(({ wanted }) => wanted === 1);
      const tried = new Set([places.nodeId]);
      const { shardId } = copy;
      const sending: Sending = { shardId, round, updateBatches: [], isEmpty: false, isEnough, tried, sinceMs };
      round.open++;
      journal.afterDurable(() => {
        round.noteOwn();
        this.goOn(sending);
      });
      sending.updateBatches = copy.takeLeaving(peers.maxBytes).map(encodeUpdateBatch);
      for (const updateBatch of sending.updateBatches) copy.log(updateBatch);
      // Nothing changed locally. An empty batch is sent all the same, since the response must show whether a quorum was
      // reachable: other replicas may hold what the write was to replace.
      if (sending.updateBatches.length === 0) {
        sending.isEmpty = true;
        sending.updateBatches = [encodeUpdateBatch({ shardId, seen: noContext, items: [] })];
      }
      for (const node of places.replicasOf(copy.shardId)) {
        if (node === places.nodeId) continue;
        sending.tried.add(node);
        if (!peers.isAway(node)) this.addTo(toSend, node, sending);
      }
    }
    for (const [node, sendings] of toSend) this.send(node, sendings);
  }

  private addTo(toSend: Map<NodeId, Sending[]>, node: NodeId, sending: Sending): void {
    sending.round.open++;
    const known = toSend.get(node);
    if (known === undefined) toSend.set(node, [sending]);
    else known.push(sending);
  }

  /** Packs the update batches into as few messages as possible. */
  private send(node: NodeId, sendings: readonly Sending[]): void {
    const { maxBytes } = this.parts.peers;
    let message: Piece[] = [];
    let bytes = 0;
    for (const sending of sendings) {
      const delivery = { sending, open: sending.updateBatches.length, missing: sending.updateBatches.length };
      for (const updateBatch of sending.updateBatches) {
        if (bytes + updateBatch.length > maxBytes && message.length > 0) {
          this.sendMessage(node, message);
          message = [];
          bytes = 0;
        }
        message.push({ delivery, updateBatch });
        bytes += updateBatch.length + pieceOverheadBytes;
      }
    }
    this.sendMessage(node, message);
  }

  private sendMessage(node: NodeId, message: readonly Piece[]): void {
    const { peers } = this.parts;
    peers.ask(
      node,
      message.every(({ delivery }) => delivery.sending.isEnough) ? PeerRequest.KeepInTime : PeerRequest.Keep,
      (writer) => {
        writer.long(lowest(message.map(({ delivery }) => delivery.sending.sinceMs)));
        for (const { updateBatch } of message) writer.piece(updateBatch);
      },
      (answer) => {
        const isKept = typeof answer !== 'string' && !answer.hasMore;
        for (const { delivery } of message) {
          if (isKept) delivery.missing--;
          if (--delivery.open > 0) continue;
          delivery.sending.round.open--;
          this.noteDelivery(node, delivery);
          this.goOn(delivery.sending);
        }
      },
      undefined,
      (answer) => {
        for (const { delivery } of answer.hasMore ? [] : message) {
          delivery.missing--;
          if (delivery.open === 0) this.noteDelivery(node, delivery);
        }
      },
    );
  }

  private noteDelivery(node: NodeId, { missing, sending: { round, shardId } }: Delivery): void {
    if (missing === 0) round.noteCopy(this.parts.places.isReplica(shardId, node));
  }

  /**
   * Sloppy quorum: if too few nodes have the writes and no request is in flight, sends them to the next fallback node.
   */
  private goOn(sending: Sending): void {
    const { round, shardId, tried, isEmpty } = sending;
    if (round.isDone || round.open > 0) return;
    const { places, peers } = this.parts;
    const fallback = places.fallbacksFor(shardId).find((node) => !tried.has(node) && !peers.isAway(node));
    if (fallback === undefined || isEmpty || !round.wantsFallbacks) {
      this.counters.quorumsMissed++;
      round.giveUp();
      return;
    }
    tried.add(fallback);
    round.open++;
    this.counters.guestCopies++;
    this.send(fallback, [sending]);
  }
}

/** The update batches of one shard in flight to one node. The node counts once it has acknowledged all of them. */
type Delivery = {
  readonly sending: Sending;
  /** The number of batches that have neither got a response nor timed out. */
  open: number;
  /** The number of batches that the node has not acknowledged. */
  missing: number;
};
type Piece = { readonly delivery: Delivery; readonly updateBatch: Buffer };

const pieceOverheadBytes = 8;

type Sending = {
  readonly shardId: StoredReplica['shardId'];
  readonly round: Round;
  /** Encoded update batches, each of which fits into a message. */
  updateBatches: readonly Buffer[];
  /** The writes changed nothing, so no fallback replica is needed. */
  isEmpty: boolean;
  /** The local replica alone is the quorum, so the other replicas may delay their disk sync. */
  readonly isEnough: boolean;
  /** When the writes were made, by the local wall clock. */
  readonly sinceMs: number;
  /** The nodes that were sent the writes, or skipped as unreachable. */
  readonly tried: Set<NodeId>;
};

const takesBucketsTtl = (kind: OperationKind): boolean =>
  kind === OperationKind.Put ||
  kind === OperationKind.Increment ||
  kind === OperationKind.Add ||
  kind === OperationKind.Edit ||
  kind === OperationKind.Enable;
