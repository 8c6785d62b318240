/**
 * Sends one probe per period, first directly and then indirectly through other nodes (SWIM §4.1), and relays the
 * indirect probes of other nodes.
 *
 * Invariants:
 * 1. At most one probe is in flight. Only an ack with its sequence number and target completes it.
 * 2. "No responders" only ends the wait for a direct ack, because it can also mean a partition between NATS servers.
 */
import type { NodeId, Random } from '../../../base/index.js';
import { pickOne, pickSome } from './choice.js';
import type { GossipCounters } from './counters.js';
import type { GossipSender } from './gossip-sender.js';
import type { Settings } from './options.js';
import { ProbeOrder } from './probe-order.js';
import { isGone, type MemberState } from './record.js';
import type { Roster, Row } from './roster.js';

export type Probe = {
  readonly target: NodeId;
  readonly sequence: number;
  readonly sentMs: number;
  isIndirect: boolean;
};

/** A probe made for another node. */
type RelayedProbe = {
  readonly for: NodeId;
  readonly sequence: number;
  readonly target: NodeId;
  readonly period: number;
};

/** Dead members are pinged occasionally, because a partition heals without any node restarting and sending a hello. */
const askDeadEveryPeriods = 4;
const maxExtraPings = 3;
const maxRelayedProbes = 64;
const sequenceRange = 2 ** 32;

const isProbed = (state: MemberState): boolean => !isGone(state);

export class Prober {
  private probe: Probe | undefined;
  private readonly order: ProbeOrder;
  private readonly relayedProbes = new Map<number, RelayedProbe>();
  private sequence: number;

  constructor(
    private readonly random: Random,
    private readonly settings: Settings,
    private readonly roster: Roster,
    private readonly courier: GossipSender,
    private readonly inbox: string,
    private readonly counters: GossipCounters,
  ) {
    this.order = new ProbeOrder(random);
    // Start at random, so that late acks for an earlier incarnation's probes do not match.
    this.sequence = random.nextU32();
  }

  /** When to stop waiting for a direct ack. */
  get dueMs(): number {
    const { probe } = this;
    if (probe === undefined || probe.isIndirect) return Number.POSITIVE_INFINITY;
    return probe.sentMs + this.settings.pingTimeoutMs;
  }

  add(nodeId: NodeId): void {
    this.order.add(nodeId);
  }

  /** Ends and returns the unacknowledged probe, if there is one. */
  take(): Probe | undefined {
    const { probe } = this;
    this.probe = undefined;
    return probe;
  }

  /** Probes the next member. Also pings members that this node suspects, and occasionally a dead one. */
  begin(nowMs: number): void {
    for (const [sequence, relayed] of this.relayedProbes) {
      if (relayed.period < this.counters.periods - 1) this.relayedProbes.delete(sequence);
    }
    const target = this.order.next(
      () => this.roster.inState(isProbed),
      (nodeId) => isProbed(this.roster.get(nodeId)?.record.state ?? 'left'),
    );
    if (target !== undefined) this.start(target, nowMs);
    const isAsked = ({ record, isAccusedHere }: Row): boolean =>
      isAccusedHere && record.state === 'suspect' && record.nodeId !== target;
    const suspects = this.roster.all().filter(isAsked);
    for (const { record } of pickSome(this.random, suspects, maxExtraPings)) {
      this.ping(record.nodeId, this.nextSequence());
    }
    if (this.counters.periods % askDeadEveryPeriods !== 0) return;
    const deadNodes = this.roster.inState((state) => state === 'dead');
    const dead = pickOne(this.random, deadNodes);
    if (dead !== undefined) this.ping(dead, this.nextSequence());
  }

  private start(target: NodeId, nowMs: number): void {
    const sequence = this.nextSequence();
    this.counters.probes++;
    this.probe = { target, sequence, sentMs: nowMs, isIndirect: false };
    this.ping(target, sequence, `${this.inbox}.${sequence}`);
  }

  /**
   * Probes indirectly after the direct probe failed, since other nodes may have a better link. Also sends this node an
   * `echo`, to test its own link.
   */
  askOthers(): void {
    const { probe } = this;
    if (probe === undefined || probe.isIndirect) return;
    probe.isIndirect = true;
    this.counters.probesIndirect++;
    const { target, sequence } = probe;
    const relays = this.roster.inState((state) => state === 'alive').filter((nodeId) => nodeId !== target);
    for (const relay of pickSome(this.random, relays, this.settings.relays)) {
      this.courier.send(relay, { type: 'pingRequest', sequence, target }, { about: target });
    }
    this.courier.echo();
  }

  /** Called when NATS reports no responders for a ping. */
  refused(inboxSubject: string): void {
    const { probe } = this;
    if (probe === undefined || probe.isIndirect || inboxSubject !== `${this.inbox}.${probe.sequence}`) return;
    this.counters.probesRefused++;
    this.askOthers();
  }

  askFor(nodeId: NodeId, sequence: number, target: NodeId): void {
    if (this.relayedProbes.size >= maxRelayedProbes || target === this.settings.nodeId) return;
    this.counters.probesForOthers++;
    const own = this.nextSequence();
    this.relayedProbes.set(own, { for: nodeId, sequence, target, period: this.counters.periods });
    this.ping(target, own);
  }

  acknowledged(from: NodeId, sequence: number, target: NodeId): void {
    const relayed = this.relayedProbes.get(sequence);
    if (relayed !== undefined && relayed.target === from) {
      this.relayedProbes.delete(sequence);
      this.courier.send(relayed.for, { type: 'ack', sequence: relayed.sequence, target: from }, { about: from });
    }
    if (this.probe?.sequence === sequence && this.probe.target === target) this.probe = undefined;
  }

  private ping(to: NodeId, sequence: number, replyTo?: string): void {
    const head = { type: 'ping', sequence, target: undefined } as const;
    this.courier.send(to, head, replyTo === undefined ? {} : { replyTo });
  }

  private nextSequence(): number {
    this.sequence = (this.sequence + 1) % sequenceRange;
    return this.sequence;
  }
}
