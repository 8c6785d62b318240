/**
 * Handles incoming gossip: decodes each message, merges its contents, and responds.
 *
 * Invariant: no incoming message can stop the node, or make it report anything false about itself.
 */
import type { NodeId } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { GossipContext } from './context.js';
import type { GossipMembership } from './membership.js';
import { decodeMessage, type GossipMessage } from './message.js';
import type { ProtocolPeriods } from './protocol-periods.js';

export type MapEpochListener = (epoch: number, from: NodeId) => void;

export type GossipReceiverDeps = GossipContext & {
  readonly members: GossipMembership;
  readonly periods: ProtocolPeriods;
};

export class GossipReceiver {
  private readonly mapEpochListeners: MapEpochListener[] = [];
  private lastWarnedPeriod = -1;

  constructor(private readonly deps: GossipReceiverDeps) {}

  onMapEpoch(listener: MapEpochListener): void {
    this.mapEpochListeners.push(listener);
  }

  /** Handles the "no responders" status that NATS returns for a ping. */
  receiveNoResponders({ subject, noResponders }: BusMessage): void {
    const { clock, prober, periods } = this.deps;
    if (!periods.isRunning || !noResponders) return;
    periods.onMessageReceived(clock.nowMs());
    prober.onNoResponders(subject);
    periods.armTimer();
  }

  receive({ subject, payload }: BusMessage): void {
    const { clock, ownRecord, roster, members, exchange, periods, counters } = this.deps;
    if (!periods.isRunning) return;
    const nowMs = clock.nowMs();
    periods.onMessageReceived(nowMs);
    counters.messagesReceived++;
    const message = decodeMessage(payload);
    if (message === undefined) {
      counters.messagesMalformed++;
      this.warnOncePerPeriod(
        { subject, malformed: counters.messagesMalformed },
        'dropped a malformed gossip message: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    const { type, sender, news, heartbeats, mapEpoch } = message;
    if (members.isSelf(sender.nodeId)) {
      members.merge(sender, nowMs, type);
      return;
    }
    if (roster.isStaleIncarnation(sender)) {
      counters.messagesFromPastLives++;
      return;
    }
    const previousState = members.stateOf(sender.nodeId);
    for (const record of [sender, ...news]) members.merge(record, nowMs, type);
    for (const heartbeat of heartbeats) members.mergeHeartbeat(heartbeat, nowMs, type);
    this.respond(message);
    if (previousState === 'dead' && members.stateOf(sender.nodeId) === 'alive')
      exchange.onMemberReturned(sender.nodeId);
    if (mapEpoch <= ownRecord.mapEpoch) return;
    for (const listener of this.mapEpochListeners) listener(mapEpoch, sender.nodeId);
  }

  private respond({ type, sequence, target, sender }: GossipMessage): void {
    const { ownRecord, gossipSender, prober, exchange, periods } = this.deps;
    const { nodeId } = sender;
    switch (type) {
      case 'ping':
        gossipSender.send(nodeId, { type: 'ack', sequence, target: ownRecord.record.nodeId });
        return;
      case 'pingRequest':
        if (target !== undefined) prober.relayProbe(nodeId, sequence, target);
        return;
      case 'ack':
        if (target !== undefined) prober.onAck(nodeId, sequence, target);
        periods.armTimer();
        return;
      case 'hello':
        exchange.onHello(nodeId);
        return;
      case 'sync':
        exchange.onSync(nodeId);
        return;
      case 'state':
        exchange.onState();
        return;
      case 'goodbye':
      case 'echo':
        return;
    }
  }

  /** Logs at most once per period, so that a faulty sender cannot fill the disk. */
  private warnOncePerPeriod(fields: Readonly<Record<string, unknown>>, text: string): void {
    const { logger, counters } = this.deps;
    if (this.lastWarnedPeriod === counters.periods) return;
    this.lastWarnedPeriod = counters.periods;
    logger.warn(fields, text);
  }
}
