/**
 * Questions between the copies of different nodes, and their answers. Each question is answered, or ends as `absent` (nobody listens there,
 * which NATS says within a millisecond) or as `silent`.
 *
 * Invariants:
 * 1. Bytes that changed on their way are dropped: a message ends with its checksum.
 * 2. A node that is away is not waited for: it counts as absent until something is heard of it.
 * 3. An answer that comes after its node was given up is told all the same, to whoever wants it: where all are busy it may be the first.
 */
import { crc32 } from 'node:zlib';
import type { Clock, NodeId, Timer } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { copiesSubject } from '../../../protocol/wire/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { InFlight } from './in-flight.js';

export const Question = {
  /** Parcels to keep. The answer is empty: they are on the disk; or `notKept`. */
  Keep: 1,
  /** What copies hold of some keys. */
  Read: 2,
  /** Clocks of copies, for those of the other side. */
  Clocks: 3,
  /** Objects of events that the asker lacks. */
  Missing: 4,
  /** A stretch of all keys. */
  Stretch: 5,
  /** Hashes of a stretch. */
  Compare: 6,
  /** A copy is not what the others are. */
  Doubt: 7,
  /** What a node has of shards, and up to which time that is all. */
  Settled: 8,
  /** Copies of a shard contradict one another: they are to be compared. */
  Suspect: 9,
  /** Parcels to keep, of writes that were answered: the disk may take its time. */
  KeepInTime: 10,
  /** What has changed in some shards, or all there is, for somebody who watches. */
  Watched: 11,
  /** A page of all keys that a node has of a bucket, for whoever stands in as well. From feature level 10 on. */
  Gathered: 12,
  /** What was said of deletions in a bucket that two sites write. From feature level 12 on. */
  Forget: 13,
  /** The clocks of a node's copies, to judge a watcher's token. From feature level 15 on. */
  WatchedClocks: 20,
} as const;
export type Question = (typeof Question)[keyof typeof Question];

export const notKept = 1;

export type Failure = 'absent' | 'silent';
type Done = (answer: ByteReader | Failure) => void;
type Late = (answer: ByteReader) => void;
/** Answers at once or later, once. */
export type Answerer = (
  from: NodeId,
  question: ByteReader,
  answer: (write: (writer: ByteWriter) => void) => void,
) => void;

type Asked = {
  readonly node: NodeId;
  readonly askedMs: number;
  readonly dueMs: number;
  readonly latestMs: number;
  readonly done: Done;
  readonly late: Late | undefined;
  isGivenUp: boolean;
};

const checksumBytes = 4;
const sweepMs = 5;
/** Silence counts as absence after twice the usual time, within these bounds. */
const [minPatienceMs, maxPatienceMs] = [30, 150];
/** Who has said something meanwhile is there, and busy: nearly always the answer comes. */
const maxBusyMs = 400;
/** Nobody waits for an answer any more. */
const maxLateMs = 2000;
const usualShare = 0.1;
/** Nodes that have just begun are slow with their first answers: they have most of the time there is. */
const firstUsualMs = 75;

export type LeaderlessPeersParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly cluster: string;
  readonly nodeId: NodeId;
};

type Peer = { usualMs: number; isAway: boolean; heardMs: number };

export class LeaderlessPeers {
  private readonly inbox: string;
  private readonly asked = new InFlight<Asked>();
  private readonly peers = new Map<NodeId, Peer>();
  private readonly answerers = new Map<number, Answerer>();
  private subscriptions: readonly BusSubscription[] = [];
  private sweep: Timer | undefined;
  private isStopped = false;
  readonly counters = { copyMessages: 0, copyMessagesUnanswered: 0, copyMessagesTooLarge: 0, copyBytesSent: 0 };
  /** A node that was away is heard of again. */
  onBack: (node: NodeId) => void = () => {};

  constructor(private readonly parts: LeaderlessPeersParts) {
    this.inbox = parts.bus.newInbox();
  }

  get maxBytes(): number {
    return this.parts.bus.maxPayloadBytes - 1024;
  }

  answer(question: Question, answerer: Answerer): void {
    this.answerers.set(question, answerer);
  }

  start(): void {
    const { bus, cluster, nodeId } = this.parts;
    this.subscriptions = [
      bus.subscribe('raft', `${this.inbox}.*`, (message) => this.onAnswer(message)),
      bus.subscribe('raft', copiesSubject(cluster, nodeId), (message) => this.onQuestion(message)),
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
      peer = { usualMs: firstUsualMs, isAway: false, heardMs: Number.NEGATIVE_INFINITY };
      this.peers.set(node, peer);
    }
    return peer;
  }

  isAway(node: NodeId): boolean {
    return this.peers.get(node)?.isAway === true;
  }

  /** How long an answer of the node is waited for. */
  patienceMs(node: NodeId): number {
    return Math.min(maxPatienceMs, Math.max(minPatienceMs, 2 * this.peer(node).usualMs));
  }

  /** `late`: told an answer that comes after `done` was told `silent`. */
  ask(
    node: NodeId,
    question: Question,
    write: (writer: ByteWriter) => void,
    done: Done,
    patienceMs?: number,
    late?: Late,
  ): void {
    const { bus, clock, cluster, nodeId } = this.parts;
    if (!bus.isConnected('raft')) {
      clock.defer(() => done('absent'));
      return;
    }
    const askedMs = clock.nowMs();
    const dueMs = askedMs + (patienceMs ?? this.patienceMs(node));
    const latestMs = Math.max(dueMs, askedMs + maxBusyMs);
    const number = this.asked.add({ node, askedMs, dueMs, latestMs, done, late, isGivenUp: false });
    const payload = sealed((writer) => {
      writer.u8(question);
      writer.latin1(nodeId);
      write(writer);
    });
    // Several sides can have merged into more than a message carries: a write of the key has to settle it.
    if (payload.length > bus.maxPayloadBytes) {
      this.counters.copyMessagesTooLarge++;
      clock.defer(() => this.end(number, 'silent'));
      return;
    }
    this.counters.copyMessages++;
    this.counters.copyBytesSent += payload.length;
    bus.publish('raft', copiesSubject(cluster, node), payload, { replyTo: `${this.inbox}.${number}` });
    this.sweepSoon();
  }

  private sweepSoon(): void {
    if (this.sweep !== undefined || this.isStopped) return;
    const sweepAtMs = this.parts.clock.nowMs() + sweepMs;
    this.sweep = this.parts.clock.after(sweepMs, () => {
      this.sweep = undefined;
      const nowMs = this.parts.clock.nowMs();
      // Where this node itself was held up, answers may have come that it has not looked at.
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

  private onAnswer({ subject, payload, noResponders }: BusMessage): void {
    const number = Number(subject.slice(this.inbox.length + 1));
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
    this.answered(number, reader);
  }

  private hear(node: NodeId): void {
    const peer = this.peer(node);
    peer.heardMs = this.parts.clock.nowMs();
    if (!peer.isAway) return;
    peer.isAway = false;
    this.onBack(node);
  }

  private onQuestion({ payload, replyTo }: BusMessage): void {
    const reader = opened(payload);
    if (reader === undefined || replyTo === undefined) return;
    const question = reader.u8();
    const from = reader.latin1() as NodeId;
    this.hear(from);
    this.answerers.get(question)?.(from, reader, (write) => {
      if (this.isStopped) return;
      const answer = sealed(write);
      if (answer.length > this.parts.bus.maxPayloadBytes) {
        this.counters.copyMessagesTooLarge++;
        return;
      }
      this.counters.copyBytesSent += answer.length;
      this.parts.bus.publish('raft', replyTo, answer);
    });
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
