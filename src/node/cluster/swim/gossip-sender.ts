/**
 * Builds and sends gossip messages. Membership updates are piggybacked on messages that are sent anyway (SWIM §4.1).
 *
 * Invariants:
 * 1. A message never exceeds its size limit. Updates that do not fit go with a later message.
 * 2. Every message to a suspected or dead member includes that verdict, so that the member can refute it (Lifeguard,
 *    "buddy system").
 */
import { type NodeId, type Random, randomBetween } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import { gossipAllSubject, gossipSubject } from '../../../protocol/wire/index.js';
import type { GossipCounters } from './counters.js';
import { encodeHeartbeat, encodeMessage, encodeRecord, type GossipHead } from './message.js';
import { type GossipSettings, retransmitLimit } from './options.js';
import type { OwnMemberRecord } from './own-record.js';
import { comparePrecedence, isDeadOrLeft, type MemberRecord } from './record.js';
import type { Roster, RosterEntry } from './roster.js';
import { UpdateQueue } from './update-queue.js';

/** The space in a message that updates leave free for heartbeats. */
const heartbeatReserveBytes = 400;
/** The maximum size of one message of a full state exchange. */
const maxStateBytes = 32 * 1024;

/** Returns the most severe claim against a member, whether this node believes it or doubts it. */
function accusationOf(entry: RosterEntry | undefined): MemberRecord | undefined {
  if (entry === undefined) return undefined;
  const { record, rejectedDeathReport } = entry;
  if (rejectedDeathReport !== undefined && comparePrecedence(rejectedDeathReport, record) > 0)
    return rejectedDeathReport;
  return record.state === 'alive' || record.state === 'unknown' ? undefined : record;
}

/** The piggybacked contents of one message, within a byte budget. */
class PiggybackPayload {
  readonly updates: string[] = [];
  readonly heartbeats: string[] = [];
  private readonly includedNodes = new Set<NodeId>();

  constructor(private bytesLeft: number) {}

  has(nodeId: NodeId): boolean {
    return this.includedNodes.has(nodeId);
  }

  /** Returns false if the record does not fit with `reserveBytes` bytes left over. */
  addUpdate(record: MemberRecord, withMetadata: boolean, reserveBytes = 0): boolean {
    const text = encodeRecord(record, withMetadata);
    if (!this.reserve(Buffer.byteLength(text) + 1, reserveBytes)) return false;
    this.includedNodes.add(record.nodeId);
    this.updates.push(text);
    return true;
  }

  addHeartbeat(record: MemberRecord): boolean {
    const text = encodeHeartbeat(record);
    if (!this.reserve(text.length + 1, 0)) return false;
    this.heartbeats.push(text);
    return true;
  }

  private reserve(bytes: number, reserveBytes: number): boolean {
    if (bytes + reserveBytes > this.bytesLeft) return false;
    this.bytesLeft -= bytes;
    return true;
  }
}

export class GossipSender {
  /** Pending updates of member states. */
  readonly stateUpdates = new UpdateQueue();
  readonly metadataUpdates = new UpdateQueue();

  constructor(
    private readonly bus: Bus,
    private readonly random: Random,
    private readonly settings: GossipSettings,
    private readonly roster: Roster,
    private readonly ownRecord: OwnMemberRecord,
    private readonly counters: GossipCounters,
  ) {}

  /** Sends a message with piggybacked updates. The record of `aboutNode` is always included. */
  send(to: NodeId, head: GossipHead, options: { readonly aboutNode?: NodeId; readonly replyTo?: string } = {}): void {
    // Updates must not count as sent if the bus would drop the message.
    if (!this.bus.isConnected('raft')) return;
    const { aboutNode, replyTo } = options;
    const piggyback = this.newPiggyback(head, this.settings.maxMessageBytes);
    const accusation = accusationOf(this.roster.get(to));
    if (accusation !== undefined) piggyback.addUpdate(accusation, false);
    const subject = aboutNode === undefined ? undefined : this.roster.get(aboutNode)?.record;
    // The state `unknown` is local and is never gossiped (`mayBeGossiped`).
    if (subject !== undefined && subject.state !== 'unknown') piggyback.addUpdate(subject, false);
    this.addQueuedUpdates(piggyback, to);
    this.addHeartbeats(piggyback, to);
    this.publish(gossipSubject(this.settings.cluster, to), head, piggyback, replyTo);
  }

  /** Broadcasts to all nodes, with this node's own facts. */
  broadcast(type: 'hello' | 'goodbye'): void {
    const head = { type, sequence: 0, target: undefined };
    const piggyback = this.newPiggyback(head, maxStateBytes);
    piggyback.addUpdate(this.ownRecord.record, true);
    this.publish(gossipAllSubject(this.settings.cluster), head, piggyback);
  }

  sendEchoToSelf(): void {
    const subject = gossipSubject(this.settings.cluster, this.settings.nodeId);
    this.publish(subject, { type: 'echo', sequence: 0, target: undefined }, new PiggybackPayload(0));
  }

  /** Sends the full state, in as many messages as it takes. The last one has the given type. */
  sendFullState(to: NodeId, type: 'sync' | 'state'): void {
    const subject = gossipSubject(this.settings.cluster, to);
    const chunkHead = { type: 'state', sequence: 0, target: undefined } as const;
    let piggyback = this.newPiggyback(chunkHead, maxStateBytes);
    for (const record of [this.ownRecord.record, ...this.roster.all().map((entry) => entry.record)]) {
      if (record.state === 'unknown' || piggyback.addUpdate(record, true)) continue;
      this.publish(subject, chunkHead, piggyback);
      piggyback = this.newPiggyback(chunkHead, maxStateBytes);
      piggyback.addUpdate(record, true);
    }
    this.publish(subject, { ...chunkHead, type }, piggyback);
  }

  /** Queues this node's facts for gossip, if they changed and `factsIntervalMs` has passed. */
  publishMetadata(nowMs: number): void {
    if (this.ownRecord.publishMetadata(nowMs)) this.metadataUpdates.add(this.settings.nodeId);
  }

  dropQueuedUpdates(nodeId: NodeId): void {
    this.stateUpdates.remove(nodeId);
    this.metadataUpdates.remove(nodeId);
  }

  /** Creates a `PiggybackPayload` with the space that the message head leaves of `maxBytes`. */
  private newPiggyback(head: GossipHead, maxBytes: number): PiggybackPayload {
    const headBytes = encodeMessage(head, this.ownRecord.record, this.ownRecord.mapEpoch).length;
    return new PiggybackPayload(Math.min(maxBytes, this.bus.maxPayloadBytes) - headBytes);
  }

  private addQueuedUpdates(piggyback: PiggybackPayload, to: NodeId): void {
    const maxTransmissions = retransmitLimit(this.roster.nodeCount);
    for (const [queue, withMetadata] of [
      [this.stateUpdates, false],
      [this.metadataUpdates, true],
    ] as const) {
      for (const nodeId of queue.inSendOrder()) {
        if (nodeId === to || piggyback.has(nodeId)) continue;
        const record = nodeId === this.settings.nodeId ? this.ownRecord.record : this.roster.get(nodeId)?.record;
        if (record === undefined) continue;
        if (!piggyback.addUpdate(record, withMetadata, heartbeatReserveBytes)) break;
        queue.recordSent(nodeId, maxTransmissions);
      }
    }
  }

  /** Adds other members' heartbeats from a random starting point, so that a few messages cover all members. */
  private addHeartbeats(piggyback: PiggybackPayload, to: NodeId): void {
    const rosterEntries = this.roster.all();
    const start = rosterEntries.length === 0 ? 0 : randomBetween(this.random, 0, rosterEntries.length - 1);
    for (let offset = 0; offset < rosterEntries.length; offset++) {
      const record = rosterEntries[(start + offset) % rosterEntries.length]?.record;
      if (record === undefined || record.nodeId === to || record.life === 0 || isDeadOrLeft(record.state)) continue;
      if (!piggyback.addHeartbeat(record)) return;
    }
  }

  private publish(subject: string, head: GossipHead, piggyback: PiggybackPayload, replyTo?: string): void {
    const payload = encodeMessage(
      head,
      this.ownRecord.record,
      this.ownRecord.mapEpoch,
      piggyback.updates,
      piggyback.heartbeats,
    );
    this.counters.messagesSent++;
    this.counters.bytesSent += payload.length;
    this.bus.publish('raft', subject, payload, replyTo === undefined ? {} : { replyTo });
  }
}
