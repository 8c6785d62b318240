/**
 * Handles incoming gossip: decodes each message, merges its contents, and responds.
 *
 * Invariant: no incoming message can stop the node, or make it report anything false about itself.
 */
import type { Clock, Logger, NodeId } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { GossipCounters } from './counters.js';
import type { GossipExchange } from './exchange.js';
import type { GossipSender } from './gossip-sender.js';
import type { Members } from './members.js';
import { decodeMessage, type GossipMessage } from './message.js';
import type { OwnRecord } from './own-record.js';
import type { Periods } from './periods.js';
import type { Prober } from './prober.js';
import type { Roster } from './roster.js';

export type MapEpochListener = (epoch: number, from: NodeId) => void;

export type ConversationParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly own: OwnRecord;
  readonly roster: Roster;
  readonly courier: GossipSender;
  readonly prober: Prober;
  readonly members: Members;
  readonly exchange: GossipExchange;
  readonly periods: Periods;
  readonly counters: GossipCounters;
};

export class GossipReceiver {
  private readonly mapEpochListeners: MapEpochListener[] = [];
  private lastWarnedPeriod = -1;

  constructor(private readonly parts: ConversationParts) {}

  onMapEpoch(listener: MapEpochListener): void {
    this.mapEpochListeners.push(listener);
  }

  /** Handles the "no responders" status that NATS returns for a ping. */
  receiveStatus({ subject, noResponders }: BusMessage): void {
    const { clock, prober, periods } = this.parts;
    if (!periods.isRunning || !noResponders) return;
    periods.heard(clock.nowMs());
    prober.refused(subject);
    periods.arm();
  }

  receive({ subject, payload }: BusMessage): void {
    const { clock, own, roster, members, exchange, periods, counters } = this.parts;
    if (!periods.isRunning) return;
    const nowMs = clock.nowMs();
    periods.heard(nowMs);
    counters.messagesReceived++;
    const message = decodeMessage(payload);
    if (message === undefined) {
      counters.messagesMalformed++;
      this.warnOnce(
        { subject, malformed: counters.messagesMalformed },
        'dropped a malformed gossip message: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    const { type, sender, news, heartbeats, mapEpoch } = message;
    if (members.isSelf(sender.nodeId)) {
      members.learn(sender, nowMs, type);
      return;
    }
    if (roster.isPast(sender)) {
      counters.messagesFromPastLives++;
      return;
    }
    const before = members.stateOf(sender.nodeId);
    for (const record of [sender, ...news]) members.learn(record, nowMs, type);
    for (const heartbeat of heartbeats) members.learnHeartbeat(heartbeat, nowMs, type);
    this.answer(message);
    // A dead member that is alive again indicates a healed partition. A full state exchange between the first two nodes
    // that meet updates both sides.
    if (before === 'dead' && members.stateOf(sender.nodeId) === 'alive') exchange.begin(sender.nodeId);
    if (mapEpoch <= own.mapEpoch) return;
    for (const listener of this.mapEpochListeners) listener(mapEpoch, sender.nodeId);
  }

  private answer({ type, sequence, target, sender }: GossipMessage): void {
    const { own, courier, prober, exchange, periods } = this.parts;
    const { nodeId } = sender;
    switch (type) {
      case 'ping':
        courier.send(nodeId, { type: 'ack', sequence, target: own.record.nodeId });
        return;
      case 'pingRequest':
        if (target !== undefined) prober.askFor(nodeId, sequence, target);
        return;
      case 'ack':
        if (target !== undefined) prober.acknowledged(nodeId, sequence, target);
        periods.arm();
        return;
      case 'hello':
        exchange.answerHello(nodeId);
        return;
      case 'sync':
        exchange.answerSync(nodeId);
        return;
      case 'state':
        exchange.noteState();
        return;
      case 'goodbye':
      case 'echo':
        return;
    }
  }

  /** Logs at most once per period, so that a faulty sender cannot fill the disk. */
  private warnOnce(fields: Readonly<Record<string, unknown>>, text: string): void {
    const { logger, counters } = this.parts;
    if (this.lastWarnedPeriod === counters.periods) return;
    this.lastWarnedPeriod = counters.periods;
    logger.warn(fields, text);
  }
}
