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
import { type Settings, timesToSend } from './options.js';
import type { OwnRecord } from './own-record.js';
import { compareStanding, isGone, type MemberRecord } from './record.js';
import type { Roster, Row } from './roster.js';
import { UpdateQueue } from './update-queue.js';

/** The space in a message that updates leave free for heartbeats. */
const heartbeatBytes = 400;
/** The maximum size of one message of a full state exchange. */
const maxStateBytes = 32 * 1024;

/** Returns the most severe claim against a member, whether this node believes it or doubts it. */
function accusationOf(row: Row | undefined): MemberRecord | undefined {
  if (row === undefined) return undefined;
  const { record, doubted } = row;
  if (doubted !== undefined && compareStanding(doubted, record) > 0) return doubted;
  return record.state === 'alive' || record.state === 'unknown' ? undefined : record;
}

/** The piggybacked contents of one message, within a byte budget. */
class Load {
  readonly news: string[] = [];
  readonly heartbeats: string[] = [];
  private readonly told = new Set<NodeId>();

  constructor(private bytesLeft: number) {}

  has(nodeId: NodeId): boolean {
    return this.told.has(nodeId);
  }

  /** Returns false if the record does not fit with `spare` bytes left over. */
  addNews(record: MemberRecord, withFacts: boolean, spare = 0): boolean {
    const text = encodeRecord(record, withFacts);
    if (!this.take(Buffer.byteLength(text) + 1, spare)) return false;
    this.told.add(record.nodeId);
    this.news.push(text);
    return true;
  }

  addHeartbeat(record: MemberRecord): boolean {
    const text = encodeHeartbeat(record);
    if (!this.take(text.length + 1, 0)) return false;
    this.heartbeats.push(text);
    return true;
  }

  private take(bytes: number, spare: number): boolean {
    if (bytes + spare > this.bytesLeft) return false;
    this.bytesLeft -= bytes;
    return true;
  }
}

export class GossipSender {
  /** Pending updates of member states. */
  readonly standings = new UpdateQueue();
  readonly facts = new UpdateQueue();

  constructor(
    private readonly bus: Bus,
    private readonly random: Random,
    private readonly settings: Settings,
    private readonly roster: Roster,
    private readonly own: OwnRecord,
    private readonly counters: GossipCounters,
  ) {}

  /** Sends a message with piggybacked updates. The record of `about` is always included. */
  send(to: NodeId, head: GossipHead, options: { readonly about?: NodeId; readonly replyTo?: string } = {}): void {
    // Updates must not count as sent if the bus would drop the message.
    if (!this.bus.isConnected('raft')) return;
    const { about, replyTo } = options;
    const load = this.newLoad(head, this.settings.maxMessageBytes);
    const accusation = accusationOf(this.roster.get(to));
    if (accusation !== undefined) load.addNews(accusation, false);
    const subject = about === undefined ? undefined : this.roster.get(about)?.record;
    // The state `unknown` is local and is never gossiped (`mayBeGossiped`).
    if (subject !== undefined && subject.state !== 'unknown') load.addNews(subject, false);
    this.addNews(load, to);
    this.addHeartbeats(load, to);
    this.publish(gossipSubject(this.settings.cluster, to), head, load, replyTo);
  }

  /** Broadcasts to all nodes, with this node's own facts. */
  tellAll(type: 'hello' | 'goodbye'): void {
    const head = { type, sequence: 0, target: undefined };
    const load = this.newLoad(head, maxStateBytes);
    load.addNews(this.own.record, true);
    this.publish(gossipAllSubject(this.settings.cluster), head, load);
  }

  echo(): void {
    const subject = gossipSubject(this.settings.cluster, this.settings.nodeId);
    this.publish(subject, { type: 'echo', sequence: 0, target: undefined }, new Load(0));
  }

  /** Sends the full state, in as many messages as it takes. The last one has the given type. */
  sendEverything(to: NodeId, type: 'sync' | 'state'): void {
    const subject = gossipSubject(this.settings.cluster, to);
    const part = { type: 'state', sequence: 0, target: undefined } as const;
    let load = this.newLoad(part, maxStateBytes);
    for (const record of [this.own.record, ...this.roster.all().map((row) => row.record)]) {
      if (record.state === 'unknown' || load.addNews(record, true)) continue;
      this.publish(subject, part, load);
      load = this.newLoad(part, maxStateBytes);
      load.addNews(record, true);
    }
    this.publish(subject, { ...part, type }, load);
  }

  /** Queues this node's facts for gossip, if they changed and `factsIntervalMs` has passed. */
  publishFacts(nowMs: number): void {
    if (this.own.publishFacts(nowMs)) this.facts.add(this.settings.nodeId);
  }

  forget(nodeId: NodeId): void {
    this.standings.remove(nodeId);
    this.facts.remove(nodeId);
  }

  /** Creates a `Load` with the space that the message head leaves of `maxBytes`. */
  private newLoad(head: GossipHead, maxBytes: number): Load {
    const headBytes = encodeMessage(head, this.own.record, this.own.mapEpoch).length;
    return new Load(Math.min(maxBytes, this.bus.maxPayloadBytes) - headBytes);
  }

  private addNews(load: Load, to: NodeId): void {
    const maxTimes = timesToSend(this.roster.nodes);
    for (const [queue, withFacts] of [
      [this.standings, false],
      [this.facts, true],
    ] as const) {
      for (const nodeId of queue.inTurn()) {
        if (nodeId === to || load.has(nodeId)) continue;
        const record = nodeId === this.settings.nodeId ? this.own.record : this.roster.get(nodeId)?.record;
        if (record === undefined) continue;
        if (!load.addNews(record, withFacts, heartbeatBytes)) break;
        queue.sent(nodeId, maxTimes);
      }
    }
  }

  /** Adds other members' heartbeats from a random starting point, so that a few messages cover all members. */
  private addHeartbeats(load: Load, to: NodeId): void {
    const rows = this.roster.all();
    const start = rows.length === 0 ? 0 : randomBetween(this.random, 0, rows.length - 1);
    for (let step = 0; step < rows.length; step++) {
      const record = rows[(start + step) % rows.length]?.record;
      if (record === undefined || record.nodeId === to || record.life === 0 || isGone(record.state)) continue;
      if (!load.addHeartbeat(record)) return;
    }
  }

  private publish(subject: string, head: GossipHead, load: Load, replyTo?: string): void {
    const payload = encodeMessage(head, this.own.record, this.own.mapEpoch, load.news, load.heartbeats);
    this.counters.messagesSent++;
    this.counters.bytesSent += payload.length;
    this.bus.publish('raft', subject, payload, replyTo === undefined ? {} : { replyTo });
  }
}
