/**
 * Writes that this node takes. It writes its own copy, sends what became of it to the other replicas at the same time, and answers once
 * enough nodes have it on disk. Where a replica is away the next node clockwise stands in.
 *
 * Invariants:
 * 1. A write is one event here, whatever becomes of its copies, and is answered once.
 * 2. Only copies on disk count; that of a guest not as one of a replica.
 */
import { type Clock, isRingraftError, lowest, type NodeId } from '../../base/index.js';
import { OperationKind, type OperationResult } from '../../wire/index.js';
import type { Copies } from '../copies/copies.js';
import { isRefusal, type Written } from '../copies/copy.js';
import type { HeldCopy } from '../copies/held-copy.js';
import type { Journal } from '../copies/journal.js';
import type { ObjectKey } from '../copies/object-key.js';
import { encodeParcel } from '../copies/parcel.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type Peers, Question } from '../nodes/peers.js';
import type { Places } from '../nodes/places.js';
import { noContext } from '../values/context.js';
import type { MergeObject } from '../values/merge-object.js';
import {
  contextOf,
  decodeToldContext,
  encodeContextAfter,
  encodeToldContext,
  type ToldContext,
} from '../values/told-context.js';
import { type Asked, okAnswer, refusal } from './asked.js';

export type WritesParts = {
  readonly clock: Clock;
  readonly copies: Copies;
  readonly journal: Journal;
  readonly peers: Peers;
  readonly places: Places;
  readonly times: HybridClock;
  /** Brings what the other replicas have of the key into the copy here, where this node is none of them. */
  readonly look: (asked: Asked, done: () => void) => void;
};

/** For a copy to write to. */
const maxWaitMs = 1000;

/** A write that is done here and not answered yet. */
type Waiting = {
  readonly asked: Asked;
  readonly written: Written;
  /** Of the answer. */
  readonly context: Buffer;
  readonly wanted: number;
  isAnswered: boolean;
};

/** Writes of one shard that leave together. */
class Round {
  /** On disk: of replicas, and of guests. */
  private real = 0;
  private guests = 0;
  /** Asked, and neither there nor given up. */
  open = 0;

  constructor(
    private readonly writes: readonly Waiting[],
    private readonly isFromReplica: boolean,
  ) {}

  get isDone(): boolean {
    return this.writes.every(({ isAnswered }) => isAnswered);
  }

  /** Whether a guest would help: to a strict write it does not count. */
  get wantsGuests(): boolean {
    return this.writes.some(({ isAnswered, asked }) => !isAnswered && !asked.isStrict);
  }

  noteOwn(): void {
    this.open--;
    this.noteCopy(this.isFromReplica);
  }

  noteCopy(isReplica: boolean): void {
    if (isReplica) this.real++;
    else this.guests++;
    this.settle(false);
  }

  /** Nobody is left who could take another copy. */
  giveUp(): void {
    this.settle(true);
  }

  private settle(isLast: boolean): void {
    const copies = this.real + this.guests;
    // Guests count where no replica is waited for any more.
    const counted = this.open > 0 ? this.real : copies;
    for (const write of this.writes) {
      if (write.isAnswered) continue;
      const { asked, wanted } = write;
      const isEnough = (asked.isStrict ? this.real : counted) >= wanted;
      if (!isEnough && !(isLast && copies > 0)) continue;
      write.isAnswered = true;
      asked.answer(isEnough || !asked.isStrict ? this.ok(write, copies) : this.missed(write));
    }
  }

  private ok({ asked, written, context, wanted }: Waiting, copies: number): OperationResult {
    const { requestId, kind } = asked.operation;
    const result = okAnswer(requestId, {
      context,
      values: [],
      copies,
      isQuorumMissed: this.real < wanted,
      isOverlapping: false,
    });
    result.found = kind === OperationKind.Put || written.wasThere;
    result.number = written.total;
    return result;
  }

  private missed({ asked, wanted }: Waiting): OperationResult {
    const message = `${this.real} of the ${wanted} replicas that bucket ${asked.bucket.name} asks for have the write`;
    return refusal(asked.operation.requestId, 'NO_QUORUM', message, true);
  }
}

export class Writes {
  /** Done since the last flush, by copy. */
  private gathered = new Map<HeldCopy, Waiting[]>();
  readonly counters = { leaderlessWrites: 0, guestCopies: 0, quorumsMissed: 0 };

  constructor(private readonly parts: WritesParts) {}

  take(asked: Asked): void {
    const { copies, places } = this.parts;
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
    copies.with(shardId, (copy) => {
      // A write replaces what its context says, or what its node knows: where that is not all here, others are asked.
      copy.do([asked.key], () => {
        const isHere =
          context === undefined ? places.isReplica(shardId) && copy.isWhole : copy.copy.knows(asked.key, context);
        if (isHere) begin(copy);
        // Meanwhile the copy may have gone, and another one begun.
        else this.parts.look(asked, () => copies.with(shardId, (now) => now.do([asked.key], () => begin(now))));
      });
    });
  }

  /** undefined: it is none that an answer told; that is answered. */
  private contextOf({
    request,
    key,
    operation,
    answer,
  }: Asked): { readonly context: ToldContext | undefined } | undefined {
    try {
      return { context: request.context === undefined ? undefined : decodeToldContext(request.context, key) };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      answer(refusal(operation.requestId, 'BAD_REQUEST', error.message, false));
      return undefined;
    }
  }

  private shardOf({ key }: Asked): HeldCopy['shardId'] {
    return this.parts.places.shardOf(key);
  }

  private wantedBy({ request, bucket }: Asked): number {
    return request.quorum || bucket.merging.writeQuorum;
  }

  /** Why nothing is to be written. */
  private obstacleTo(asked: Asked): OperationResult | undefined {
    const { operation, bucket, isStrict, key } = asked;
    const { times, places, peers } = this.parts;
    const { requestId } = operation;
    const replicas = places.replicasOf(places.shardOf(key));
    const wanted = this.wantedBy(asked);
    if (wanted > replicas.length) {
      const message = `a key has ${replicas.length} replicas: ${wanted} cannot have a write`;
      return refusal(requestId, 'BAD_REQUEST', message, false);
    }
    if (times.isFarAhead && (bucket.merging.kind === 'newest' || bucket.merging.kind === 'map')) {
      const message = `the clock of node ${places.nodeId} is more than a minute ahead of the others': its writes would win for as long`;
      return refusal(requestId, 'BUSY', message, false);
    }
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
  private beginning(asked: Asked, context: ToldContext | undefined): (copy: HeldCopy) => void {
    const { places, clock } = this.parts;
    if (places.isReplica(this.shardOf(asked))) return (copy) => this.writeNow(copy, asked, context);
    let isOver = false;
    const timer = clock.after(maxWaitMs, () => {
      isOver = true;
      asked.answer(refusal(asked.operation.requestId, 'BUSY', 'this node has no copy of the key yet', false));
    });
    return (copy) => {
      timer.cancel();
      if (!isOver) this.writeNow(copy, asked, context);
    };
  }

  private writeNow(copy: HeldCopy, asked: Asked, context: ToldContext | undefined): void {
    const { clock, times } = this.parts;
    const { operation, key, bucket, request } = asked;
    const wallMs = clock.wallMs();
    const ttlMs = operation.ttlMs || (takesBucketsTtl(operation.kind) ? bucket.ttlMs : 0);
    const change = {
      kind: operation.kind,
      field: request.field.toString('latin1'),
      value: operation.value,
      expiresAtMs: ttlMs > 0 ? wallMs + ttlMs : 0,
      context,
      maxBytes: this.parts.peers.maxBytes / maxSides,
    };
    const written =
      asked.sent !== undefined
        ? this.takeOver(copy, key, asked.sent, wallMs)
        : copy.copy.write(key, bucket.merging.kind, change, wallMs, times.next());
    if (isRefusal(written)) {
      const all = contextOf(copy.objectOf(key), copy.copy.seenOf(key));
      const seen = written.code === 'CONFLICT' ? encodeToldContext(all, key) : undefined;
      asked.answer(refusal(operation.requestId, written.code, written.message, false, seen));
      return;
    }
    this.counters.leaderlessWrites++;
    if (written.events.length > 0) copy.noteLeaving(key, written.object, written.events);
    const waiting = {
      asked,
      written,
      context: encodeContextAfter(context, written, key),
      wanted: this.wantedBy(asked),
      isAnswered: false,
    };
    const known = this.gathered.get(copy);
    if (known === undefined) this.gathered.set(copy, [waiting]);
    else known.push(waiting);
    this.parts.journal.flushSoon();
  }

  /** What another site has of the key. */
  private takeOver({ copy }: HeldCopy, key: ObjectKey, sent: MergeObject, wallMs: number): Written {
    for (const { timeUs } of sent.entries) if (timeUs > 0) this.parts.times.see(timeUs);
    return copy.takeOver(key, sent, wallMs);
  }

  /** At the end of a turn: what was written becomes part of the log, and leaves for the other replicas. */
  flush(): void {
    if (this.gathered.size === 0) return;
    const { gathered } = this;
    this.gathered = new Map();
    const { places, journal, peers, clock } = this.parts;
    const toSend = new Map<NodeId, Sending[]>();
    const sinceMs = clock.wallMs();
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
      sending.parcels = copy.takeLeaving(peers.maxBytes).map(encodeParcel);
      for (const parcel of sending.parcels) copy.log(parcel);
      // Nothing changed here; who is there has to be asked all the same: others may have what the write was to replace.
      if (sending.parcels.length === 0) {
        sending.isEmpty = true;
        sending.parcels = [encodeParcel({ shardId, seen: noContext, items: [] })];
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
  readonly shardId: HeldCopy['shardId'];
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
  kind === OperationKind.Put || kind === OperationKind.Add || kind === OperationKind.Enable;
