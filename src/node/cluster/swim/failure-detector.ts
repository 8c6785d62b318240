/**
 * Gossip-based failure detection with SWIM (Das, Gupta, Motivala, DSN 2002) and some of Lifeguard's extensions. Every
 * node learns the liveness of every other from any node that can reach it, so one bad link does not get a node declared
 * dead.
 *
 * This file wires the parts together and is the interface for the rest of the program. `ProtocolPeriods` handles timers,
 * `GossipReceiver` handles messages, and `GossipMembership` holds the resulting state.
 */
import type { Clock, NodeId } from '../../../base/index.js';
import type { Bus, BusMessage, BusRuntime, BusSubscription } from '../../../protocol/transport/index.js';
import { gossipAllSubject, gossipSubject, type NodeFacts } from '../../../protocol/wire/index.js';
import { type GossipCounters, measureBusyTime, newGossipCounters } from './counters.js';
import { GossipExchange } from './exchange.js';
import { GossipReceiver, type MapEpochListener } from './gossip-receiver.js';
import { GossipSender } from './gossip-sender.js';
import { type GossipMember, GossipMembership, type MemberListener } from './membership.js';
import { type FailureDetectorOptions, type GossipSettings, resolveSettings } from './options.js';
import { OwnMemberRecord } from './own-record.js';
import { Prober } from './prober.js';
import { ProtocolPeriods } from './protocol-periods.js';
import type { MemberState } from './record.js';
import { Roster } from './roster.js';

export type FailureDetectorDeps = BusRuntime;

export class FailureDetector {
  readonly counters: GossipCounters = newGossipCounters();
  private readonly settings: GossipSettings;
  private readonly bus: Bus;
  private readonly clock: Clock;
  private readonly ownRecord: OwnMemberRecord;
  private readonly gossipSender: GossipSender;
  private readonly membership: GossipMembership;
  private readonly periods: ProtocolPeriods;
  private readonly gossipReceiver: GossipReceiver;
  private readonly inbox: string;
  private readonly subscriptions: BusSubscription[] = [];

  constructor(deps: FailureDetectorDeps, options: FailureDetectorOptions) {
    const { counters } = this;
    const { bus, clock, random } = deps;
    const settings = resolveSettings(options);
    const roster = new Roster(counters);
    const ownRecord = new OwnMemberRecord(settings.nodeId, settings.incarnation, settings.factsIntervalMs);
    const gossipSender = new GossipSender(bus, random, settings, roster, ownRecord, counters);
    this.inbox = bus.newInbox();
    const prober = new Prober(random, settings, roster, gossipSender, this.inbox, counters);
    const exchange = new GossipExchange(random, settings.syncMs, roster, gossipSender, counters);
    const context = { ...deps, settings, ownRecord, roster, gossipSender, prober, exchange, counters };
    const members = new GossipMembership(context);
    const periods = new ProtocolPeriods({ ...context, members });
    this.settings = settings;
    this.bus = bus;
    this.clock = clock;
    this.ownRecord = ownRecord;
    this.gossipSender = gossipSender;
    this.membership = members;
    this.periods = periods;
    this.gossipReceiver = new GossipReceiver({ ...context, members, periods });
    bus.onConnectionChange((lane) => {
      if (lane === 'raft' && periods.isRunning) this.runTimed(() => periods.checkConnection(clock.nowMs()));
    });
  }

  /** Starts probing. `seeds` are the nodes that are expected to be members. */
  start(seeds: readonly NodeId[]): void {
    const { gossipReceiver } = this;
    const { cluster, nodeId } = this.settings;
    const receive = (message: BusMessage): void => this.runTimed(() => gossipReceiver.receive(message));
    this.subscriptions.push(
      this.bus.subscribe('raft', gossipSubject(cluster, nodeId), receive),
      this.bus.subscribe('raft', gossipAllSubject(cluster), receive),
      this.bus.subscribe('raft', `${this.inbox}.*`, (message) =>
        this.runTimed(() => gossipReceiver.receiveNoResponders(message)),
      ),
    );
    this.expectMembers(seeds);
    this.periods.start();
  }

  /** Announces a graceful shutdown. The node stops probing, but still responds until `stop`. */
  announceLeave(): void {
    if (this.ownRecord.record.state === 'left') return;
    this.ownRecord.leave();
    this.periods.dropProbe();
    this.gossipSender.broadcast('goodbye');
  }

  stop(): void {
    this.periods.stop();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /**
   * Sets the metadata that this node gossips about itself. The map epoch goes out with the next message, and the rest
   * at most once per `factsIntervalMs`.
   */
  setMetadata(metadata: NodeFacts): void {
    this.ownRecord.setMetadata(metadata);
    this.gossipSender.publishMetadata(this.clock.nowMs());
  }

  /** All members including this node, sorted by id. */
  members(): readonly GossipMember[] {
    return this.membership.all();
  }

  /** Undefined if the node is not known. */
  member(nodeId: NodeId): GossipMember | undefined {
    return this.membership.get(nodeId);
  }

  /** Undefined if the node is not known. */
  stateOf(nodeId: NodeId): MemberState | undefined {
    return this.membership.stateOf(nodeId);
  }

  /**
   * The listener is called when a member changes state or starts a new incarnation. `before` is undefined for a new
   * member.
   */
  onChange(listener: MemberListener): void {
    this.membership.onChange(listener);
  }

  /** The listener is called for every message from a node with a newer map epoch than the one given to `setMetadata`. */
  onMapEpoch(listener: MapEpochListener): void {
    this.gossipReceiver.onMapEpoch(listener);
  }

  /** Removes a member. Gossip from or about its current and earlier incarnations is then ignored. */
  removeMember(nodeId: NodeId): void {
    this.membership.remove(nodeId);
  }

  /**
   * Adds the nodes that the cluster map lists. Nodes never heard from are probed, suspected and declared dead like any
   * other.
   */
  expectMembers(nodeIds: readonly NodeId[]): void {
    this.membership.addExpectedMembers(nodeIds);
  }

  private runTimed(action: () => void): void {
    measureBusyTime(this.counters, this.clock, action);
  }
}
