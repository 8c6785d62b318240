/**
 * Request/response messaging between the leaderless replicas of different nodes, and their failure detector. Each
 * request gets a response, or fails as `absent` (NATS reports no responders, within a millisecond) or as `silent`
 * (timeout).
 *
 * Invariants:
 * 1. Every message ends with a checksum, and a corrupted message is dropped.
 * 2. A node that fails to respond counts as unreachable (`isAway`) until a message from it arrives. Callers do not wait
 *    for such a node.
 * 3. A response that arrives after its timeout is still delivered if the caller wants it, because under load it may be
 *    the first one.
 * 4. From feature level 15 on, a message that exceeds `max_payload` is sent in parts. An object can exceed it after a
 *    merge, or because it was written through a nats-server with a higher limit.
 * 5. What is said about a shard holds only within its arc. So a request about shards is served, and its response is
 *    delivered, only while both nodes have the same layout. Otherwise it fails as `outdated`. So does any request from a
 *    node that is known to have split at other positions.
 */
import { crc32 } from 'node:zlib';
import type { Clock, NodeId, Timer } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { copiesSubject, PartCollector, partsOf, peerReserveBytes } from '../../../protocol/wire/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import type { ShardLayout } from '../replicas/shard-layout.js';
import { InFlight } from './in-flight.js';

export const PeerRequest = {
  /** Store update batches. The response is empty once they are on disk, or is `notKept`. */
  Keep: 1,
  /** Read the objects of some keys. */
  Read: 2,
  /** Exchange the node clocks of some shards. */
  Clocks: 3,
  /** Fetch the objects of the dots that the requester lacks. */
  Missing: 4,
  /** Fetch all objects of a key range, for a full sync. */
  Stretch: 5,
  /** Fetch the digests of a key range, for a scrub. */
  Compare: 6,
  /** Mark the receiver's replica as damaged, because it contradicts the majority. */
  Doubt: 7,
  /** Report the node clocks of some shards and the time up to which they are final, for tombstone collection. */
  Settled: 8,
  /** Scrub a shard soon, because its replicas contradict each other. */
  Suspect: 9,
  /** Like `Keep`, for writes whose quorum does not depend on the receiver, so its disk sync may be delayed. */
  KeepInTime: 10,
  /** Fetch the changes of some shards, or a page of their keys, for a watcher. */
  Watched: 11,
  /** Fetch a page of all keys that a node has of a bucket, fallback replicas included. Needs feature level 10. */
  Gathered: 12,
  /** Drop old tombstones of a bucket that two sites write. Needs feature level 12. */
  Forget: 13,
  /** Fetch the clocks of a node's replicas, to validate a watcher's resume token. Needs feature level 15. */
  WatchedClocks: 20,
  /** A part of a request that exceeds the message size. Needs feature level 15. */
  Part: 21,
  /** Another request, from a node that has split shards, with its layout. Needs feature level 15. */
  InLayout: 22,
  /** Fetch a page of a scan, for a client that does not know of a split. Needs feature level 15. */
  Scan: 23,
} as const;
export type PeerRequest = (typeof PeerRequest)[keyof typeof PeerRequest];

export const notKept = 1;

/** The requests that are about keys or the time. Their handlers deal with other layouts themselves. */
const ofAnyLayout: ReadonlySet<number> = new Set([
  PeerRequest.Keep,
  PeerRequest.KeepInTime,
  PeerRequest.Read,
  PeerRequest.Clocks,
  PeerRequest.Forget,
]);

export type Failure = 'absent' | 'silent' | 'outdated';

/** The layout of a request's sender. `refuse` makes the request fail as `outdated`. */
export type Origin = { readonly shardCount: number; readonly refuse: () => void };
type Done = (answer: ByteReader | Failure) => void;
type Late = (answer: ByteReader) => void;
/** A request handler. It calls `answer` at most once, immediately or later. */
export type RequestHandler = (
  from: NodeId,
  request: ByteReader,
  answer: (write: (writer: ByteWriter) => void) => void,
  origin: Origin,
) => void;

type OutstandingRequest = {
  readonly node: NodeId;
  readonly askedMs: number;
  readonly dueMs: number;
  readonly latestMs: number;
  readonly done: Done;
  readonly late: Late | undefined;
  /** The layout in which the response is valid; undefined: any. */
  readonly shardCount: number | undefined;
  isGivenUp: boolean;
};

const checksumBytes = 4;
/** Appended to the reply subject for the parts of a response. */
const partSuffix = 'p';
/** Appended to the reply subject to refuse a request of another layout. */
const outdatedSuffix = 'o';
const sweepMs = 5;
/** The default timeout is twice the peer's average round trip, within these bounds. */
const [minTimeoutMs, maxTimeoutMs] = [30, 150];
/**
 * The extended timeout for a peer that has sent another message since the request. It is busy and not down, and nearly
 * always responds.
 */
const maxBusyMs = 400;
/** A late response is dropped once its request is this old. */
const maxLateMs = 2000;
const usualShare = 0.1;
/**
 * The initial estimate of the round trip. It yields the maximum timeout, because a node that has just started responds
 * slowly.
 */
const firstUsualMs = 75;

export type LeaderlessPeersParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly sendsParts: () => boolean;
  readonly layout: Pick<ShardLayout, 'shardCount' | 'foundingCount' | 'digestAt'>;
};

type Peer = {
  usualMs: number;
  isAway: boolean;
  heardMs: number;
  readonly requestParts: PartCollector;
  readonly responseParts: PartCollector;
};

export class LeaderlessPeers {
  private readonly inbox: string;
  private readonly asked = new InFlight<OutstandingRequest>();
  private readonly peers = new Map<NodeId, Peer>();
  private readonly answerers = new Map<number, RequestHandler>();
  private subscriptions: readonly BusSubscription[] = [];
  private sweep: Timer | undefined;
  private isStopped = false;
  private wholesParted = 0;
  readonly counters = { copyMessages: 0, copyMessagesUnanswered: 0, copyMessagesTooLarge: 0, copyBytesSent: 0 };
  /** Called when a message arrives from a node that was unreachable. */
  onBack: (node: NodeId) => void = () => {};

  constructor(private readonly parts: LeaderlessPeersParts) {
    this.inbox = parts.bus.newInbox();
  }

  get maxBytes(): number {
    return this.parts.bus.maxPayloadBytes - peerReserveBytes;
  }

  answer(request: PeerRequest, handler: RequestHandler): void {
    this.answerers.set(request, handler);
  }

  start(): void {
    const { bus, cluster, nodeId } = this.parts;
    this.subscriptions = [
      bus.subscribe('raft', `${this.inbox}.*`, (message) =>
        message.subject.endsWith(partSuffix) ? this.onResponsePart(message) : this.onResponse(message),
      ),
      bus.subscribe('raft', copiesSubject(cluster, nodeId), (message) => this.onRequest(message)),
    ];
  }

  stop(): void {
    this.isStopped = true;
    this.sweep?.cancel();
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  private peer(node: NodeId): Peer {
    let peer = this.peers.get(node);
    if (peer === undefined) {
      const collectors = { requestParts: new PartCollector(), responseParts: new PartCollector() };
      peer = { usualMs: firstUsualMs, isAway: false, heardMs: Number.NEGATIVE_INFINITY, ...collectors };
      this.peers.set(node, peer);
    }
    return peer;
  }

  isAway(node: NodeId): boolean {
    return this.peers.get(node)?.isAway === true;
  }

  /** The default timeout of a request to the node. */
  timeoutMs(node: NodeId): number {
    return Math.min(maxTimeoutMs, Math.max(minTimeoutMs, 2 * this.peer(node).usualMs));
  }

  /** Sends a request. `late` receives a response that arrives after `done` was called with `silent`. */
  ask(
    node: NodeId,
    request: PeerRequest,
    write: (writer: ByteWriter) => void,
    done: Done,
    timeoutMs?: number,
    late?: Late,
  ): void {
    const { bus, clock, cluster, nodeId, layout } = this.parts;
    if (!bus.isConnected('raft')) {
      clock.defer(() => done('absent'));
      return;
    }
    const askedMs = clock.nowMs();
    const dueMs = askedMs + (timeoutMs ?? this.timeoutMs(node));
    const latestMs = Math.max(dueMs, askedMs + maxBusyMs);
    const shardCount = ofAnyLayout.has(request) ? undefined : layout.shardCount;
    const number = this.asked.add({ node, askedMs, dueMs, latestMs, done, late, shardCount, isGivenUp: false });
    const payload = sealed((writer) => {
      const hasSplit = layout.shardCount > layout.foundingCount;
      writer.u8(hasSplit ? PeerRequest.InLayout : request);
      writer.latin1(nodeId);
      if (hasSplit) {
        writer.count(layout.shardCount);
        writer.count(layout.digestAt(layout.shardCount));
        writer.u8(request);
      }
      write(writer);
    });
    const isOversized = payload.length > bus.maxPayloadBytes;
    if (isOversized && !this.parts.sendsParts()) {
      this.counters.copyMessagesTooLarge++;
      clock.defer(() => this.end(number, 'silent'));
      return;
    }
    this.counters.copyMessages++;
    this.counters.copyBytesSent += payload.length;
    const subject = copiesSubject(cluster, node);
    const options = { replyTo: `${this.inbox}.${number}` };
    if (!isOversized) bus.publish('raft', subject, payload, options);
    else for (const part of this.split(payload)) bus.publish('raft', subject, this.partRequest(part), options);
    this.sweepSoon();
  }

  private split(message: Buffer): readonly Buffer[] {
    return partsOf(message, this.maxBytes, this.wholesParted++);
  }

  private partRequest(part: Buffer): Buffer {
    return sealed((writer) => {
      writer.u8(PeerRequest.Part);
      writer.latin1(this.parts.nodeId);
      writer.piece(part);
    });
  }

  private sweepSoon(): void {
    if (this.sweep !== undefined || this.isStopped) return;
    const sweepAtMs = this.parts.clock.nowMs() + sweepMs;
    this.sweep = this.parts.clock.after(sweepMs, () => {
      this.sweep = undefined;
      const nowMs = this.parts.clock.nowMs();
      // If this timer fired late, the local process was stalled, and responses may be waiting unread.
      if (nowMs - sweepAtMs < sweepMs) this.endOverdue(nowMs);
      if (this.asked.size > 0) this.sweepSoon();
    });
  }

  private endOverdue(nowMs: number): void {
    for (const [number, { dueMs, latestMs, node, askedMs, isGivenUp }] of this.asked) {
      if (isGivenUp && nowMs - askedMs >= maxLateMs) this.asked.take(number);
      if (isGivenUp || nowMs < dueMs) continue;
      const peer = this.peer(node);
      const isThere = peer.heardMs > askedMs && !peer.isAway;
      if (isThere && nowMs < latestMs) continue;
      if (!isThere) peer.isAway = true;
      this.end(number, 'silent');
    }
  }

  private end(number: number, answer: ByteReader | Failure): void {
    const asked = this.asked.get(number);
    if (asked === undefined) return;
    if (answer === 'silent' && asked.late !== undefined) asked.isGivenUp = true;
    else this.asked.take(number);
    if (typeof answer === 'string') this.counters.copyMessagesUnanswered++;
    asked.done(answer);
  }

  private answered(number: number, answer: ByteReader): void {
    const asked = this.asked.get(number);
    if (asked?.isGivenUp !== true) {
      this.end(number, answer);
      return;
    }
    this.asked.take(number);
    asked.late?.(answer);
  }

  private onResponsePart(message: BusMessage): void {
    const subject = message.subject.slice(0, -partSuffix.length);
    const asked = this.asked.get(Number(subject.slice(this.inbox.length + 1)));
    const payload = asked && this.peer(asked.node).responseParts.add(message.payload);
    if (payload !== undefined) this.onResponse({ ...message, subject, payload });
  }

  private onResponse({ subject, payload, noResponders }: BusMessage): void {
    const number = Number.parseInt(subject.slice(this.inbox.length + 1), 10);
    const asked = this.asked.get(number);
    if (noResponders) {
      if (asked !== undefined) this.peer(asked.node).isAway = true;
      if (asked?.isGivenUp === true) this.asked.take(number);
      else this.end(number, 'absent');
      return;
    }
    const reader = opened(payload);
    if (reader === undefined) return;
    if (asked !== undefined) {
      const peer = this.peer(asked.node);
      peer.usualMs += usualShare * (this.parts.clock.nowMs() - asked.askedMs - peer.usualMs);
      this.hear(asked.node);
    }
    const hasSplit = asked?.shardCount !== undefined && asked.shardCount !== this.parts.layout.shardCount;
    if (!hasSplit && !subject.endsWith(outdatedSuffix)) this.answered(number, reader);
    else if (asked?.isGivenUp === true) this.asked.take(number);
    else this.end(number, 'outdated');
  }

  private hear(node: NodeId): void {
    const peer = this.peer(node);
    peer.heardMs = this.parts.clock.nowMs();
    if (!peer.isAway) return;
    peer.isAway = false;
    this.onBack(node);
  }

  private onRequest(message: BusMessage): void {
    const { bus, layout } = this.parts;
    const { payload, replyTo } = message;
    const reader = opened(payload);
    if (reader === undefined || replyTo === undefined) return;
    let request = reader.u8();
    const from = reader.latin1() as NodeId;
    this.hear(from);
    if (request === PeerRequest.Part) {
      const whole = this.peer(from).requestParts.add(reader.piece());
      if (whole !== undefined) this.onRequest({ ...message, payload: whole });
      return;
    }
    let shardCount = layout.foundingCount;
    let isForeign = false;
    if (request === PeerRequest.InLayout) {
      shardCount = reader.count();
      const digest = reader.count();
      isForeign = shardCount <= layout.shardCount && digest !== layout.digestAt(shardCount);
      request = reader.u8();
    }
    const refuse = (): void => {
      if (!this.isStopped)
        bus.publish(
          'raft',
          replyTo + outdatedSuffix,
          sealed(() => {}),
        );
    };
    const isOutdated = (): boolean => !this.serves(request, shardCount);
    const respond = (write: (writer: ByteWriter) => void): void => {
      if (isOutdated()) refuse();
      if (isOutdated() || this.isStopped) return;
      const answer = sealed(write);
      const isOversized = answer.length > bus.maxPayloadBytes;
      if (isOversized && !this.parts.sendsParts()) {
        this.counters.copyMessagesTooLarge++;
        return;
      }
      this.counters.copyBytesSent += answer.length;
      if (!isOversized) bus.publish('raft', replyTo, answer);
      else for (const part of this.split(answer)) bus.publish('raft', replyTo + partSuffix, part);
    };
    if (isForeign || isOutdated()) refuse();
    else this.answerers.get(request)?.(from, reader, respond, { shardCount, refuse });
  }

  private serves(request: number, shardCount: number): boolean {
    return shardCount === this.parts.layout.shardCount || ofAnyLayout.has(request);
  }
}

const scratch = new ByteWriter();

function sealed(write: (writer: ByteWriter) => void): Buffer {
  write(scratch.begin());
  scratch.raw(noChecksum);
  const bytes = scratch.finish();
  const end = bytes.length - checksumBytes;
  bytes.writeUInt32BE(crc32(bytes.subarray(0, end)), end);
  return bytes;
}

const noChecksum = Buffer.alloc(checksumBytes);

function opened(payload: Buffer): ByteReader | undefined {
  const end = payload.length - checksumBytes;
  if (end < 0 || crc32(payload.subarray(0, end)) !== payload.readUInt32BE(end)) return undefined;
  return new ByteReader(payload.subarray(0, end));
}
