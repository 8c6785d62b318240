/**
 * Sends one probe per period, first directly and then indirectly through other nodes (SWIM §4.1), and relays the
 * indirect probes of other nodes.
 *
 * Invariants:
 * 1. At most one probe is in flight. Only an ack with its sequence number and target completes it.
 * 2. "No responders" only ends the wait for a direct ack, because it can also mean a partition between NATS servers.
 */
import type { NodeId, Random } from '../../../base/index.js';
import type { GossipCounters } from './counters.js';
import type { GossipSender } from './gossip-sender.js';
import type { GossipSettings } from './options.js';
import { ProbeOrder } from './probe-order.js';
import { pickOne, pickSome } from './random-selection.js';
import { isDeadOrLeft, type MemberState } from './record.js';
import type { Roster, RosterEntry } from './roster.js';

export type Probe = {
  readonly target: NodeId;
  readonly sequence: number;
  readonly sentMs: number;
  isIndirect: boolean;
};

/** A probe made for another node. */
type RelayedProbe = {
  readonly requester: NodeId;
  readonly sequence: number;
  readonly target: NodeId;
  readonly period: number;
};

/** Dead members are pinged occasionally, because a partition heals without any node restarting and sending a hello. */
const pingDeadEveryPeriods = 4;
const maxExtraPings = 3;
const maxRelayedProbes = 64;
const sequenceRange = 2 ** 32;

const shouldProbe = (state: MemberState): boolean => !isDeadOrLeft(state);

export class Prober {
  private inflightProbe: Probe | undefined;
  private readonly probeOrder: ProbeOrder;
  private readonly relayedProbes = new Map<number, RelayedProbe>();
  private sequence: number;

  constructor(
    private readonly random: Random,
    private readonly settings: GossipSettings,
    private readonly roster: Roster,
    private readonly gossipSender: GossipSender,
    private readonly inbox: string,
    private readonly counters: GossipCounters,
  ) {
    this.probeOrder = new ProbeOrder(random);
    // Start at random, so that late acks for an earlier incarnation's probes do not match.
    this.sequence = random.nextU32();
  }

  /** When to stop waiting for a direct ack. */
  get directAckDeadlineMs(): number {
    const { inflightProbe } = this;
    if (inflightProbe === undefined || inflightProbe.isIndirect) return Number.POSITIVE_INFINITY;
    return inflightProbe.sentMs + this.settings.pingTimeoutMs;
  }

  addProbeTarget(nodeId: NodeId): void {
    this.probeOrder.add(nodeId);
  }

  /** Ends and returns the unacknowledged probe, if there is one. */
  takeUnackedProbe(): Probe | undefined {
    const { inflightProbe } = this;
    this.inflightProbe = undefined;
    return inflightProbe;
  }

  /** Probes the next member. Also pings members that this node suspects, and occasionally a dead one. */
  probeNext(nowMs: number): void {
    for (const [sequence, relayedProbe] of this.relayedProbes) {
      if (relayedProbe.period < this.counters.periods - 1) this.relayedProbes.delete(sequence);
    }
    const target = this.probeOrder.next(
      () => this.roster.nodeIdsInState(shouldProbe),
      (nodeId) => shouldProbe(this.roster.get(nodeId)?.record.state ?? 'left'),
    );
    if (target !== undefined) this.startProbe(target, nowMs);
    const needsExtraPing = ({ record, isSuspectedLocally }: RosterEntry): boolean =>
      isSuspectedLocally && record.state === 'suspect' && record.nodeId !== target;
    const suspects = this.roster.all().filter(needsExtraPing);
    for (const { record } of pickSome(this.random, suspects, maxExtraPings)) {
      this.ping(record.nodeId, this.nextSequence());
    }
    if (this.counters.periods % pingDeadEveryPeriods !== 0) return;
    const deadNodes = this.roster.nodeIdsInState((state) => state === 'dead');
    const deadNode = pickOne(this.random, deadNodes);
    if (deadNode !== undefined) this.ping(deadNode, this.nextSequence());
  }

  private startProbe(target: NodeId, nowMs: number): void {
    const sequence = this.nextSequence();
    this.counters.probes++;
    this.inflightProbe = { target, sequence, sentMs: nowMs, isIndirect: false };
    this.ping(target, sequence, `${this.inbox}.${sequence}`);
  }

  /**
   * Probes indirectly after the direct probe failed, since other nodes may have a better link. Also sends this node an
   * `echo`, to test its own link.
   */
  probeIndirectly(): void {
    const { inflightProbe } = this;
    if (inflightProbe === undefined || inflightProbe.isIndirect) return;
    inflightProbe.isIndirect = true;
    this.counters.probesIndirect++;
    const { target, sequence } = inflightProbe;
    const relays = this.roster.nodeIdsInState((state) => state === 'alive').filter((nodeId) => nodeId !== target);
    for (const relay of pickSome(this.random, relays, this.settings.relays)) {
      this.gossipSender.send(relay, { type: 'pingRequest', sequence, target }, { aboutNode: target });
    }
    this.gossipSender.sendEchoToSelf();
  }

  /** Called when NATS reports no responders for a ping. */
  onNoResponders(inboxSubject: string): void {
    const { inflightProbe } = this;
    if (
      inflightProbe === undefined ||
      inflightProbe.isIndirect ||
      inboxSubject !== `${this.inbox}.${inflightProbe.sequence}`
    )
      return;
    this.counters.probesRefused++;
    this.probeIndirectly();
  }

  relayProbe(nodeId: NodeId, sequence: number, target: NodeId): void {
    if (this.relayedProbes.size >= maxRelayedProbes || target === this.settings.nodeId) return;
    this.counters.probesForOthers++;
    const ownSequence = this.nextSequence();
    this.relayedProbes.set(ownSequence, { requester: nodeId, sequence, target, period: this.counters.periods });
    this.ping(target, ownSequence);
  }

  onAck(from: NodeId, sequence: number, target: NodeId): void {
    const relayedProbe = this.relayedProbes.get(sequence);
    if (relayedProbe !== undefined && relayedProbe.target === from) {
      this.relayedProbes.delete(sequence);
      this.gossipSender.send(
        relayedProbe.requester,
        { type: 'ack', sequence: relayedProbe.sequence, target: from },
        { aboutNode: from },
      );
    }
    if (this.inflightProbe?.sequence === sequence && this.inflightProbe.target === target)
      this.inflightProbe = undefined;
  }

  private ping(to: NodeId, sequence: number, replyTo?: string): void {
    const head = { type: 'ping', sequence, target: undefined } as const;
    this.gossipSender.send(to, head, replyTo === undefined ? {} : { replyTo });
  }

  private nextSequence(): number {
    this.sequence = (this.sequence + 1) % sequenceRange;
    return this.sequence;
  }
}
