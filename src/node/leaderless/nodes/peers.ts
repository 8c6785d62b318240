/**
 * Request/response messaging between the leaderless replicas of different nodes, and their failure detector. Each
 * request gets a response, or fails as `absent` (NATS reports no responders, within a millisecond) or as `silent`
 * (timeout).
 *
 * Invariants:
 * 1. Every message ends with a checksum, and a corrupted message is dropped.
 * 2. A node that fails to respond counts as unreachable (`isUnreachable`) until a message from it arrives. Callers do not wait
 *    for such a node.
 * 3. A response that arrives after its timeout is still delivered if the caller wants it, because under load it may be
 *    the first one.
 * 4. A message that exceeds `max_payload` is sent in parts. An object can exceed it after a
 *    merge, or because it was written through a nats-server with a higher limit.
 * 5. What is said about a shard holds only within its arc. So a request about shards is served, and its response is
 *    delivered, only while both nodes have the same layout. Otherwise it fails as `outdated`. So does any request from a
 *    node that is known to have split at other positions.
 */
import { crc32 } from 'node:zlib';
import { type ByteReader, ByteWriter, type NodeId, type Timer } from '../../../base/index.js';
import type { BusMessage, BusRuntime, BusSubscription } from '../../../protocol/transport/index.js';
import { fragmentMessage, leaderlessSubject, PartCollector, peerReserveBytes } from '../../../protocol/wire/index.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import type { LeaderlessLayout } from '../replicas/shard-layout.js';
import { InFlight } from './in-flight.js';
import type { PlacementFence } from './placement-fence.js';

export const PeerRequest = {
  /** Store update batches. The response is empty once they are on disk, or is `notStoredCode`. */
  Store: 1,
  /** Read the objects of some keys. */
  Read: 2,
  /** Exchange the node clocks of some shards. */
  Clocks: 3,
  /** Fetch the objects of the dots that the requester lacks. */
  MissingDots: 4,
  /** Fetch all objects of a key range, for a full sync. */
  FullSyncRange: 5,
  /** Fetch the digests of a key range, for a scrub. */
  Digests: 6,
  /** Mark the receiver's replica as damaged, because it contradicts the majority. */
  MarkDamaged: 7,
  /** Report the node clocks of some shards and the time up to which they are final, for tombstone collection. */
  StabilityReport: 8,
  /** Scrub a shard soon, because its replicas contradict each other. */
  ScrubSoon: 9,
  /** Like `Store`, for writes whose quorum does not depend on the receiver, so its disk sync may be delayed. */
  StoreDeferred: 10,
  /** Fetch the changes of some shards, or a page of their keys, for a watcher. */
  WatchChanges: 11,
  /** Fetch a page of all keys that a node has of a bucket, fallback replicas included. */
  BackupPage: 12,
  /** Drop old tombstones of a bucket that two sites write. */
  DropTombstones: 13,
  /** Fetch the clocks of a node's replicas, to validate a watcher's resume token. */
  WatchedClocks: 20,
  /** A part of a request that exceeds the message size. */
  Part: 21,
  /** Another request, from a node that has split shards, with its layout. */
  InLayout: 22,
  /** Release 0.6 fetches a page of a scan with it, for a client that does not know of a split. It is always refused. */
  Scan: 23,
} as const;
export type PeerRequest = (typeof PeerRequest)[keyof typeof PeerRequest];

export const notStoredCode = 1;

/** The requests that are about keys or the time. Their handlers deal with other layouts themselves. */
const layoutIndependentRequests: ReadonlySet<number> = new Set([
  PeerRequest.Store,
  PeerRequest.StoreDeferred,
  PeerRequest.Read,
  PeerRequest.Clocks,
  PeerRequest.DropTombstones,
]);

export type PeerFailure = 'absent' | 'silent' | 'outdated';

/** The layout of a request's sender. `refuse` makes the request fail as `outdated`. */
export type RequestOrigin = { readonly shardCount: number; readonly refuse: () => void };
type ResponseCallback = (response: ByteReader | PeerFailure) => void;
type LateResponseCallback = (response: ByteReader) => void;
/** A request handler. It calls `respond` at most once, immediately or later. */
export type PeerRequestHandler = (
  from: NodeId,
  request: ByteReader,
  respond: (write: (writer: ByteWriter) => void) => void,
  origin: RequestOrigin,
) => void;

type OutstandingRequest = {
  readonly node: NodeId;
  readonly sentMs: number;
  readonly dueMs: number;
  readonly extendedDueMs: number;
  readonly done: ResponseCallback;
  readonly onLateResponse: LateResponseCallback | undefined;
  /** The layout in which the response is valid; undefined: any. */
  readonly shardCount: number | undefined;
  isTimedOut: boolean;
};

const checksumBytes = 4;
/** Appended to the reply subject for the parts of a response. */
const partSuffix = 'p';
/** Appended to the reply subject to refuse a request of another layout. */
const outdatedSuffix = 'o';
/** Appended to the reply subject, with the epoch of the responder's `PlacementFence` unless that is 0. */
const fenceSuffix = 'f';
const timeoutSweepIntervalMs = 5;
/** The default timeout is twice the peer's average round trip, within these bounds. */
const [minTimeoutMs, maxTimeoutMs] = [30, 150];
/**
 * The extended timeout for a peer that has sent another message since the request. It is busy and not down, and nearly
 * always responds.
 */
const busyPeerTimeoutMs = 400;
/** A late response is dropped once its request is this old. */
const maxLateResponseMs = 2000;
const roundTripSmoothing = 0.1;
/**
 * The initial estimate of the round trip. It yields the maximum timeout, because a node that has just started responds
 * slowly.
 */
const initialRoundTripMs = 75;

export type LeaderlessPeersDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly fence: Pick<PlacementFence, 'epoch'>;
  readonly layout: Pick<LeaderlessLayout, 'shardCount' | 'foundingCount' | 'digestAt'>;
};

type Peer = {
  meanRoundTripMs: number;
  isUnreachable: boolean;
  lastContactMs: number;
  fenceEpoch: number;
  readonly requestPartCollector: PartCollector;
  readonly responsePartCollector: PartCollector;
};

export class LeaderlessPeers {
  private readonly inbox: string;
  private readonly outstanding = new InFlight<OutstandingRequest>();
  private readonly peers = new Map<NodeId, Peer>();
  private readonly handlers = new Map<number, PeerRequestHandler>();
  private subscriptions: readonly BusSubscription[] = [];
  private sweepTimer: Timer | undefined;
  private isStopped = false;
  private splitMessageCount = 0;
  readonly counters = { copyMessages: 0, copyMessagesUnanswered: 0, copyBytesSent: 0 };
  /** Called when a message arrives from a node that was unreachable. */
  onReachable: (node: NodeId) => void = () => {};

  constructor(private readonly deps: LeaderlessPeersDeps) {
    this.inbox = deps.bus.newInbox();
  }

  get maxBytes(): number {
    return this.deps.bus.maxPayloadBytes - peerReserveBytes;
  }

  registerHandler(request: PeerRequest, handler: PeerRequestHandler): void {
    this.handlers.set(request, handler);
  }

  start(): void {
    const { bus, cluster, nodeId } = this.deps;
    this.subscriptions = [
      bus.subscribe('raft', `${this.inbox}.*`, (message) =>
        message.subject.endsWith(partSuffix) ? this.onResponsePart(message) : this.onResponse(message),
      ),
      bus.subscribe('raft', leaderlessSubject(cluster, nodeId), (message) => this.onRequest(message)),
    ];
  }

  stop(): void {
    this.isStopped = true;
    this.sweepTimer?.cancel();
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  private peer(node: NodeId): Peer {
    let peer = this.peers.get(node);
    if (peer === undefined) {
      const collectors = { requestPartCollector: new PartCollector(), responsePartCollector: new PartCollector() };
      peer = {
        meanRoundTripMs: initialRoundTripMs,
        isUnreachable: false,
        lastContactMs: Number.NEGATIVE_INFINITY,
        fenceEpoch: 0,
        ...collectors,
      };
      this.peers.set(node, peer);
    }
    return peer;
  }

  isUnreachable(node: NodeId): boolean {
    return this.peers.get(node)?.isUnreachable === true;
  }

  /** The epoch of the node's `PlacementFence`. That of a peer is the one in its latest response. */
  fenceEpochOf(node: NodeId): number {
    return node === this.deps.nodeId ? this.deps.fence.epoch : this.peer(node).fenceEpoch;
  }

  /** The default timeout of a request to the node. */
  timeoutMs(node: NodeId): number {
    return Math.min(maxTimeoutMs, Math.max(minTimeoutMs, 2 * this.peer(node).meanRoundTripMs));
  }

  /** Sends a request. `onLateResponse` receives a response that arrives after `done` was called with `silent`. */
  sendRequest(
    node: NodeId,
    request: PeerRequest,
    write: (writer: ByteWriter) => void,
    done: ResponseCallback,
    timeoutMs?: number,
    onLateResponse?: LateResponseCallback,
  ): void {
    const { bus, clock, cluster, nodeId, layout } = this.deps;
    if (!bus.isConnected('raft')) {
      clock.defer(() => done('absent'));
      return;
    }
    const sentMs = clock.nowMs();
    const dueMs = sentMs + (timeoutMs ?? this.timeoutMs(node));
    const extendedDueMs = Math.max(dueMs, sentMs + busyPeerTimeoutMs);
    const shardCount = layoutIndependentRequests.has(request) ? undefined : layout.shardCount;
    const requestId = this.outstanding.add({
      node,
      sentMs,
      dueMs,
      extendedDueMs,
      done,
      onLateResponse,
      shardCount,
      isTimedOut: false,
    });
    const payload = encodeWithChecksum((writer) => {
      const hasSplit = layout.shardCount > layout.foundingCount;
      writer.u8(hasSplit ? PeerRequest.InLayout : request);
      writer.latin1(nodeId);
      if (hasSplit) {
        writer.varint(layout.shardCount);
        writer.varint(layout.digestAt(layout.shardCount));
        writer.u8(request);
      }
      write(writer);
    });
    const isOversized = payload.length > bus.maxPayloadBytes;
    this.counters.copyMessages++;
    this.counters.copyBytesSent += payload.length;
    const subject = leaderlessSubject(cluster, node);
    const options = { replyTo: `${this.inbox}.${requestId}` };
    if (!isOversized) bus.publish('raft', subject, payload, options);
    else for (const part of this.split(payload)) bus.publish('raft', subject, this.encodePartRequest(part), options);
    this.scheduleTimeoutSweep();
  }

  private split(message: Buffer): readonly Buffer[] {
    return fragmentMessage(message, this.maxBytes, this.splitMessageCount++);
  }

  private encodePartRequest(part: Buffer): Buffer {
    return encodeWithChecksum((writer) => {
      writer.u8(PeerRequest.Part);
      writer.latin1(this.deps.nodeId);
      writer.lengthPrefixed(part);
    });
  }

  private scheduleTimeoutSweep(): void {
    if (this.sweepTimer !== undefined || this.isStopped) return;
    const sweepAtMs = this.deps.clock.nowMs() + timeoutSweepIntervalMs;
    this.sweepTimer = this.deps.clock.after(timeoutSweepIntervalMs, () => {
      this.sweepTimer = undefined;
      const nowMs = this.deps.clock.nowMs();
      // If this timer fired late, the local process was stalled, and responses may be waiting unread.
      if (nowMs - sweepAtMs < timeoutSweepIntervalMs) this.failOverdue(nowMs);
      if (this.outstanding.size > 0) this.scheduleTimeoutSweep();
    });
  }

  private failOverdue(nowMs: number): void {
    for (const [requestId, { dueMs, extendedDueMs, node, sentMs, isTimedOut }] of this.outstanding) {
      if (isTimedOut && nowMs - sentMs >= maxLateResponseMs) this.outstanding.take(requestId);
      if (isTimedOut || nowMs < dueMs) continue;
      const peer = this.peer(node);
      const isResponsive = peer.lastContactMs > sentMs && !peer.isUnreachable;
      if (isResponsive && nowMs < extendedDueMs) continue;
      if (!isResponsive) peer.isUnreachable = true;
      this.complete(requestId, 'silent');
    }
  }

  private complete(requestId: number, response: ByteReader | PeerFailure): void {
    const outstanding = this.outstanding.get(requestId);
    if (outstanding === undefined) return;
    if (response === 'silent' && outstanding.onLateResponse !== undefined) outstanding.isTimedOut = true;
    else this.outstanding.take(requestId);
    if (typeof response === 'string') this.counters.copyMessagesUnanswered++;
    outstanding.done(response);
  }

  private deliverResponse(requestId: number, response: ByteReader): void {
    const outstanding = this.outstanding.get(requestId);
    if (outstanding?.isTimedOut !== true) {
      this.complete(requestId, response);
      return;
    }
    this.outstanding.take(requestId);
    outstanding.onLateResponse?.(response);
  }

  private onResponsePart(message: BusMessage): void {
    const subject = message.subject.slice(0, -partSuffix.length);
    const outstanding = this.outstanding.get(Number.parseInt(subject.slice(this.inbox.length + 1), 10));
    const payload = outstanding && this.peer(outstanding.node).responsePartCollector.add(message.payload);
    if (payload !== undefined) this.onResponse({ ...message, subject, payload });
  }

  private onResponse({ subject, payload, noResponders }: BusMessage): void {
    const requestId = Number.parseInt(subject.slice(this.inbox.length + 1), 10);
    const outstanding = this.outstanding.get(requestId);
    if (noResponders) {
      if (outstanding !== undefined) this.peer(outstanding.node).isUnreachable = true;
      if (outstanding?.isTimedOut === true) this.outstanding.take(requestId);
      else this.complete(requestId, 'absent');
      return;
    }
    const reader = verifyChecksum(payload);
    if (reader === undefined) return;
    if (outstanding !== undefined) {
      const peer = this.peer(outstanding.node);
      peer.meanRoundTripMs +=
        roundTripSmoothing * (this.deps.clock.nowMs() - outstanding.sentMs - peer.meanRoundTripMs);
      const fenceIndex = subject.indexOf(fenceSuffix, this.inbox.length);
      peer.fenceEpoch = fenceIndex < 0 ? 0 : Number(subject.slice(fenceIndex + 1));
      this.recordContact(outstanding.node);
    }
    const hasSplit = outstanding?.shardCount !== undefined && outstanding.shardCount !== this.deps.layout.shardCount;
    if (!hasSplit && !subject.endsWith(outdatedSuffix)) this.deliverResponse(requestId, reader);
    else if (outstanding?.isTimedOut === true) this.outstanding.take(requestId);
    else this.complete(requestId, 'outdated');
  }

  private recordContact(node: NodeId): void {
    const peer = this.peer(node);
    peer.lastContactMs = this.deps.clock.nowMs();
    if (!peer.isUnreachable) return;
    peer.isUnreachable = false;
    this.onReachable(node);
  }

  private onRequest(message: BusMessage): void {
    const { bus, layout, fence } = this.deps;
    const { payload, replyTo } = message;
    const reader = verifyChecksum(payload);
    if (reader === undefined || replyTo === undefined) return;
    let request = reader.u8();
    const from = reader.latin1() as NodeId;
    this.recordContact(from);
    if (request === PeerRequest.Part) {
      const reassembled = this.peer(from).requestPartCollector.add(reader.lengthPrefixed());
      if (reassembled !== undefined) this.onRequest({ ...message, payload: reassembled });
      return;
    }
    let shardCount = layout.foundingCount;
    let hasConflictingLayout = false;
    if (request === PeerRequest.InLayout) {
      shardCount = reader.varint();
      const digest = reader.varint();
      hasConflictingLayout = shardCount <= layout.shardCount && digest !== layout.digestAt(shardCount);
      request = reader.u8();
    }
    const refuse = (): void => {
      if (!this.isStopped)
        bus.publish(
          'raft',
          replyTo + outdatedSuffix,
          encodeWithChecksum(() => {}),
        );
    };
    const isOutdated = (): boolean => !this.canServe(request, shardCount);
    const respond = (write: (writer: ByteWriter) => void): void => {
      if (isOutdated()) refuse();
      if (isOutdated() || this.isStopped) return;
      const response = encodeWithChecksum(write);
      const isOversized = response.length > bus.maxPayloadBytes;
      this.counters.copyBytesSent += response.length;
      const subject = fence.epoch === 0 ? replyTo : replyTo + fenceSuffix + fence.epoch;
      if (!isOversized) bus.publish('raft', subject, response);
      else for (const part of this.split(response)) bus.publish('raft', subject + partSuffix, part);
    };
    if (hasConflictingLayout || isOutdated()) refuse();
    else this.handlers.get(request)?.(from, reader, respond, { shardCount, refuse });
  }

  private canServe(request: number, shardCount: number): boolean {
    return shardCount === this.deps.layout.shardCount || layoutIndependentRequests.has(request);
  }
}

const scratch = new ByteWriter();

function encodeWithChecksum(write: (writer: ByteWriter) => void): Buffer {
  write(scratch.reset());
  scratch.raw(checksumPlaceholder);
  const bytes = scratch.finish();
  const end = bytes.length - checksumBytes;
  bytes.writeUInt32BE(crc32(bytes.subarray(0, end)), end);
  return bytes;
}

const checksumPlaceholder = Buffer.alloc(checksumBytes);

function verifyChecksum(payload: Buffer): ByteReader | undefined {
  const end = payload.length - checksumBytes;
  if (end < 0 || crc32(payload.subarray(0, end)) !== payload.readUInt32BE(end)) return undefined;
  return recordReaderOf(payload.subarray(0, end));
}
