/**
 * Writes that this node takes. It writes its own copy, sends what became of it to the other replicas at the same time, and answers once
 * enough nodes have it on disk. Where a replica is away the next node clockwise stands in.
 *
 * Invariants:
 * 1. A write is one event here, whatever becomes of its copies, and is answered once.
 * 2. Only copies on disk count; that of a guest not as one of a replica.
 * 3. A strict removal without a context first reads enough replicas to see every write that met its quorum.
 * 4. A strict write never answers `quorum: missed`. A strict removal that a short read could leave without effect is refused.
 */
import { type Clock, isRingraftError, levelFor, lowest, type NodeId } from '../../../base/index.js';
import { OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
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
import { type LeaderlessPeers, Question } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import { isRefusal, type Written } from '../replicas/replica-state.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch } from '../replicas/update-batch.js';
import { type Asked, refusal } from './asked.js';
import type { LargeObjects } from './large-objects.js';
import type { CopyView, ReadCoordinator } from './reads.js';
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

/** The replicas that answered the read before a write, and how many make its quorum. */
type QuorumRead = { readonly views: readonly CopyView[]; readonly needed: number };
type Begin = (copy: StoredReplica, read?: QuorumRead) => void;

/** Writes that do nothing to a value that their node has not seen. */
const removals: ReadonlySet<OperationKind> = new Set([
  OperationKind.Delete,
  OperationKind.Remove,
  OperationKind.Disable,
  OperationKind.Touch,
]);

const actsOnExisting = ({ operation, edits }: Asked): boolean =>
  edits?.some(({ kind, members }) => removals.has(kind) || [...(members?.values() ?? [])].includes(false)) ??
  removals.has(operation.kind);

/** As a rule such a write need not read what its key holds. */
const isOverwrite = ({ operation, bucket }: Asked, context: CausalContext | undefined): boolean =>
  operation.kind === OperationKind.Put && context === undefined && bucket.merging.kind !== 'map';

const hasRegisters = ({ bucket: { merging } }: Asked): boolean => merging.kind === 'newest' || merging.kind === 'map';

/** For a copy to write to. */
const maxWaitMs = 1000;

export class WriteCoordinator {
  /** Done since the last flush, by copy. */
  private gathered = new Map<StoredReplica, Waiting[]>();
  readonly counters = { leaderlessWrites: 0, guestCopies: 0, quorumsMissed: 0 };

  constructor(private readonly parts: WriteCoordinatorParts) {}

  take(asked: Asked): void {
    const { copies, places, poll, time, large } = this.parts;
    if (!poll.check() && this.dependsOnTime(asked)) {
      poll.afterPoll(() => this.take(asked));
      return;
    }
    const shardId = this.shardOf(asked);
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
      // A node that is no replica asks others first, and gets only a few large objects at a time from them.
      if (isReplica && this.waitsForTurn(copy, asked, context)) return;
      // A write replaces what its context says, or what its node knows: where that is not all here, others are asked.
      const isHere =
        context === undefined ? places.isReplica(shardId) && copy.isWhole : copy.copy.knows(asked.key, context);
      // With a clock that no peer has confirmed, only having seen the current value makes a write newer than it.
      const isBlind = !time.isConfirmed && hasRegisters(asked);
      if (isHere && !isBlind && !this.readsQuorumFirst(asked, context)) begin(copy);
      else this.lookFirst(asked, context, begin);
    };
    // On other nodes `beginning` limits the wait.
    const caller = isReplica
      ? { instead: () => large.insteadOfReading(asked, isOverwrite(asked, context) ? undefined : this.retry) }
      : undefined;
    copies.with(shardId, (copy) => copy.do([asked.key], () => run(copy), caller));
  }

  private waitsForTurn(copy: StoredReplica, asked: Asked, context: CausalContext | undefined): boolean {
    const { large } = this.parts;
    if (isOverwrite(asked, context)) return large.defers(asked, undefined, this.retry);
    return large.defersUnread(asked, this.retry) || large.defers(asked, copy.storedOf(asked.key), this.retry);
  }

  private readonly retry = (admitted: Asked): void => this.take(admitted);

  protected readsQuorumFirst(asked: Asked, context: CausalContext | undefined): boolean {
    return asked.isStrict && context === undefined && actsOnExisting(asked);
  }

  private lookFirst(asked: Asked, context: CausalContext | undefined, begin: Begin): void {
    const { copies, places, reads } = this.parts;
    const shardId = this.shardOf(asked);
    const { readQuorum, writeQuorum } = asked.bucket.merging;
    const needsQuorum = this.readsQuorumFirst(asked, context);
    const overlapping = Math.max(1, places.maxQuorumOf(shardId) - writeQuorum + 1);
    const needed = needsQuorum ? Math.min(readQuorum, overlapping) : readQuorum;
    // A strict removal must see every write that met its quorum, however small the read quorum is.
    const isRemoval = asked.isStrict && actsOnExisting(asked);
    reads.look(asked.key, isRemoval ? Math.max(needed, overlapping) : needed, (views) =>
      // Meanwhile the copy may have gone, and another one begun.
      copies.with(shardId, (copy) => copy.do([asked.key], () => begin(copy, { views, needed }))),
    );
  }

  /** Nodes of an earlier release would not announce what an evicted tombstone had overruled. */
  protected evictsTombstones(): boolean {
    return this.parts.places.supports('tombstoneEviction');
  }

  private ttlOf({ operation: { kind, ttlMs }, bucket }: Asked): number {
    if (kind === OperationKind.Increment && !this.parts.places.supports('counterExpiry')) return 0;
    return ttlMs || (takesBucketsTtl(kind) ? bucket.ttlMs : 0);
  }

  private dependsOnTime(asked: Asked): boolean {
    if (asked.edits?.some(({ ttlsMs }) => ttlsMs !== undefined)) return true;
    return asked.sent === undefined && (hasRegisters(asked) || this.ttlOf(asked) > 0);
  }

  /** undefined: it is none that an answer told; that is answered. */
  private contextOf({
    request,
    key,
    operation,
    answer,
  }: Asked): { readonly context: CausalContext | undefined } | undefined {
    try {
      return { context: request.context === undefined ? undefined : decodeCausalContext(request.context, key) };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      answer(refusal(operation.requestId, 'BAD_REQUEST', error.message, false));
      return undefined;
    }
  }

  private shardOf({ key }: Asked): StoredReplica['shardId'] {
    return this.parts.places.shardOf(key);
  }

  private wantedBy({ request, bucket }: Asked): number {
    return request.quorum || bucket.merging.writeQuorum;
  }

  /** Why nothing is to be written. */
  private obstacleTo(asked: Asked): OperationResult | undefined {
    const { operation, bucket, isStrict, key } = asked;
    const { time, places, peers } = this.parts;
    const { requestId } = operation;
    const shardId = places.shardOf(key);
    const replicas = places.replicasOf(shardId);
    const wanted = this.wantedBy(asked);
    if (wanted > places.maxQuorumOf(shardId)) {
      const message = `a key has ${places.maxQuorumOf(shardId)} replicas: ${wanted} cannot have a write`;
      return refusal(requestId, 'BAD_REQUEST', message, false);
    }
    if (operation.kind === OperationKind.Increment && operation.ttlMs > 0 && !places.supports('counterExpiry')) {
      const message = `a counter has no time to live below feature level ${levelFor('counterExpiry')}: upgrade all nodes`;
      return refusal(requestId, 'BAD_REQUEST', message, false);
    }
    if (time.isUnknown && this.dependsOnTime(asked)) {
      const message = `the clock of node ${places.nodeId} is behind its own data, and no other node has told it the time`;
      return refusal(requestId, 'BUSY', message, false);
    }
    const delay = this.parts.large.delayOf(asked);
    if (delay !== undefined) return refusal(requestId, 'BUSY', delay, false);
    if (!isStrict) return undefined;
    const there = replicas.filter((node) => node === places.nodeId || !peers.isAway(node)).length;
    if (there >= wanted) return undefined;
    const message = `${there} of the ${wanted} replicas that bucket ${bucket.name} asks for can be reached; nothing was written`;
    return refusal(requestId, 'NO_QUORUM', message, false);
  }

  /**
   * Carries the write out on the copy that it is given. A node that is no replica may have to let go of the last copy first, which takes long
   * where that was large, or the disk is damaged: others need not.
   */
  private beginning(asked: Asked, context: CausalContext | undefined): Begin {
    const { places, clock } = this.parts;
    if (places.isReplica(this.shardOf(asked))) return (copy, read) => this.writeNow(copy, asked, context, read);
    let isOver = false;
    const timer = clock.after(maxWaitMs, () => {
      isOver = true;
      asked.answer(refusal(asked.operation.requestId, 'BUSY', 'this node has no copy of the key yet', false));
    });
    return (copy, read) => {
      timer.cancel();
      if (!isOver) this.writeNow(copy, asked, context, read);
    };
  }

  /** Whether the write may miss what it is to replace, after a read that too few replicas answered. */
  private mayMiss({ copy }: StoredReplica, asked: Asked, context: CausalContext | undefined): boolean {
    const { isStrict, key, bucket, operation } = asked;
    if (context === undefined) return this.readsQuorumFirst(asked, context);
    if (!isStrict) return !copy.knows(key, context);
    // A refusal is only for a write that would be without effect.
    return actsOnExisting(asked) && !copy.reaches(key, bucket.merging.kind, operation.kind, context);
  }

  private writeNow(copy: StoredReplica, asked: Asked, context: CausalContext | undefined, read?: QuorumRead): void {
    const { time, times } = this.parts;
    const { operation, key, bucket, request } = asked;
    const isPartial = read !== undefined && read.views.length < read.needed && this.mayMiss(copy, asked, context);
    if (isPartial && asked.isStrict) {
      const message = `${read.views.length} of the ${read.needed} replicas that have to be read first answered; nothing was written`;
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
    // Only the upkeep removes expired values: it knows the clocks of the replicas.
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

  /** There was nothing left to remove here, but the earlier removal may not have reached a quorum. */
  private repeatRemoval(copy: StoredReplica, asked: Asked, object: CrdtObject, { views }: QuorumRead): void {
    const having = views.filter((view) => view.isLasting && hasSameEntries(view.object, object));
    if (having.length >= this.wantedBy(asked)) return;
    for (const { key, events } of copy.copy.announce([asked.key])) copy.noteLeaving(key, object, events);
  }

  /** What another site has of the key. */
  private takeOver({ copy }: StoredReplica, key: ObjectKey, sent: CrdtObject): Written {
    for (const { timeUs } of sent.entries) if (timeUs > 0) this.parts.times.see(timeUs);
    return copy.takeOver(key, sent, beforeAnyExpiryMs);
  }

  /** At the end of a turn: what was written becomes part of the log, and leaves for the other replicas. */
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
      const sending: Sending = { shardId, round, parcels: [], isEmpty: false, isEnough, tried, sinceMs };
      round.open++;
      journal.afterDurable(() => {
        round.noteOwn();
        this.goOn(sending);
      });
      sending.parcels = copy.takeLeaving(peers.maxBytes).map(encodeUpdateBatch);
      for (const parcel of sending.parcels) copy.log(parcel);
      // Nothing changed here; who is there has to be asked all the same: others may have what the write was to replace.
      if (sending.parcels.length === 0) {
        sending.isEmpty = true;
        sending.parcels = [encodeUpdateBatch({ shardId, seen: noContext, items: [] })];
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

  /** In as few messages as hold them. */
  private send(node: NodeId, sendings: readonly Sending[]): void {
    const { maxBytes } = this.parts.peers;
    let message: Piece[] = [];
    let bytes = 0;
    for (const sending of sendings) {
      const delivery = { sending, open: sending.parcels.length, missing: sending.parcels.length };
      for (const parcel of sending.parcels) {
        if (bytes + parcel.length > maxBytes && message.length > 0) {
          this.sendMessage(node, message);
          message = [];
          bytes = 0;
        }
        message.push({ delivery, parcel });
        bytes += parcel.length + pieceOverheadBytes;
      }
    }
    this.sendMessage(node, message);
  }

  private sendMessage(node: NodeId, message: readonly Piece[]): void {
    const { peers } = this.parts;
    peers.ask(
      node,
      message.every(({ delivery }) => delivery.sending.isEnough) ? Question.KeepInTime : Question.Keep,
      (writer) => {
        writer.long(lowest(message.map(({ delivery }) => delivery.sending.sinceMs)));
        for (const { parcel } of message) writer.piece(parcel);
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

  /** Where too few have it and nobody is being asked, the next node stands in. */
  private goOn(sending: Sending): void {
    const { round, shardId, tried, isEmpty } = sending;
    if (round.isDone || round.open > 0) return;
    const { places, peers } = this.parts;
    const guest = places.guestsFor(shardId).find((node) => !tried.has(node) && !peers.isAway(node));
    if (guest === undefined || isEmpty || !round.wantsGuests) {
      this.counters.quorumsMissed++;
      round.giveUp();
      return;
    }
    tried.add(guest);
    round.open++;
    this.counters.guestCopies++;
    this.send(guest, [sending]);
  }
}

/** All parcels of a shard on their way to one node: it has a copy once it has all of them. */
type Delivery = {
  readonly sending: Sending;
  /** Neither answered nor given up. */
  open: number;
  /** Not known to be there. */
  missing: number;
};
type Piece = { readonly delivery: Delivery; readonly parcel: Buffer };

const pieceOverheadBytes = 8;
/** An object may be merged of what so many nodes took without knowing of one another, and has to fit into a message then. */
const maxSides = 4;

type Sending = {
  readonly shardId: StoredReplica['shardId'];
  readonly round: Round;
  /** Each fits into a message. */
  parcels: readonly Buffer[];
  /** Nothing changed: no guest need keep it. */
  isEmpty: boolean;
  /** The copy here: nobody waits for the others. */
  readonly isEnough: boolean;
  /** When it was written, by the wall clock. */
  readonly sinceMs: number;
  /** Nodes that were asked, or are away. */
  readonly tried: Set<NodeId>;
};

const takesBucketsTtl = (kind: OperationKind): boolean =>
  kind === OperationKind.Put ||
  kind === OperationKind.Increment ||
  kind === OperationKind.Add ||
  kind === OperationKind.Edit ||
  kind === OperationKind.Enable;
