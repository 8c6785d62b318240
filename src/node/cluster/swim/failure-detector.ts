/**
 * Gossip-based failure detection with SWIM (Das, Gupta, Motivala, DSN 2002) and some of Lifeguard's extensions. Every
 * node learns the liveness of every other from any node that can reach it, so one bad link does not get a node declared
 * dead.
 *
 * This file wires the parts together and is the interface for the rest of the program. `Periods` handles timers,
 * `GossipReceiver` handles messages, and `Members` holds the resulting state.
 */
import type { Clock, Logger, NodeId, Random } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { gossipAllSubject, gossipSubject, type NodeFacts } from '../../../protocol/wire/index.js';
import { countBusy, type GossipCounters, noCounts } from './counters.js';
import { GossipExchange } from './exchange.js';
import { GossipReceiver, type MapEpochListener } from './gossip-receiver.js';
import { GossipSender } from './gossip-sender.js';
import { type Member, type MemberListener, Members } from './members.js';
import { type FailureDetectorOptions, type Settings, settingsOf } from './options.js';
import { OwnRecord } from './own-record.js';
import { Periods } from './periods.js';
import { Prober } from './prober.js';
import type { MemberState } from './record.js';
import { Roster } from './roster.js';

export type FailureDetectorParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
};

export class FailureDetector {
  readonly counters: GossipCounters = noCounts();
  private readonly settings: Settings;
  private readonly bus: Bus;
  private readonly clock: Clock;
  private readonly own: OwnRecord;
  private readonly courier: GossipSender;
  private readonly known: Members;
  private readonly periods: Periods;
  private readonly conversation: GossipReceiver;
  private readonly inbox: string;
  private readonly subscriptions: BusSubscription[] = [];

  constructor(parts: FailureDetectorParts, options: FailureDetectorOptions) {
    const { counters } = this;
    const { bus, clock, random } = parts;
    const settings = settingsOf(options);
    const roster = new Roster(counters);
    const own = new OwnRecord(settings.nodeId, settings.life, settings.factsIntervalMs);
    const courier = new GossipSender(bus, random, settings, roster, own, counters);
    this.inbox = bus.newInbox();
    const prober = new Prober(random, settings, roster, courier, this.inbox, counters);
    const exchange = new GossipExchange(random, settings.syncMs, roster, courier, counters);
    const shared = { ...parts, settings, own, roster, courier, prober, exchange, counters };
    const members = new Members(shared);
    const periods = new Periods({ ...shared, members });
    this.settings = settings;
    this.bus = bus;
    this.clock = clock;
    this.own = own;
    this.courier = courier;
    this.known = members;
    this.periods = periods;
    this.conversation = new GossipReceiver({ ...shared, members, periods });
    bus.onConnectionChange((lane) => {
      if (lane === 'raft' && periods.isRunning) this.timed(() => periods.checkConnection(clock.nowMs()));
    });
  }

  /** Starts probing. `seeds` are the nodes that are expected to be members. */
  start(seeds: readonly NodeId[]): void {
    const { conversation } = this;
    const { cluster, nodeId } = this.settings;
    const receive = (message: BusMessage): void => this.timed(() => conversation.receive(message));
    this.subscriptions.push(
      this.bus.subscribe('raft', gossipSubject(cluster, nodeId), receive),
      this.bus.subscribe('raft', gossipAllSubject(cluster), receive),
      this.bus.subscribe('raft', `${this.inbox}.*`, (message) => this.timed(() => conversation.receiveStatus(message))),
    );
    this.expect(seeds);
    this.periods.start();
  }

  /** Announces a graceful shutdown. The node stops probing, but still responds until `stop`. */
  leave(): void {
    if (this.own.record.state === 'left') return;
    this.own.leave();
    this.periods.dropProbe();
    this.courier.tellAll('goodbye');
  }

  stop(): void {
    this.periods.stop();
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /**
   * Sets the facts that this node gossips about itself. The map epoch is sent immediately, and the rest at most once
   * per `factsIntervalMs`.
   */
  setFacts(facts: NodeFacts): void {
    this.own.setFacts(facts);
    this.courier.publishFacts(this.clock.nowMs());
  }

  /** All members including this node, sorted by id. */
  members(): readonly Member[] {
    return this.known.all();
  }

  /** Undefined if the node is not known. */
  member(nodeId: NodeId): Member | undefined {
    return this.known.get(nodeId);
  }

  /** Undefined if the node is not known. */
  stateOf(nodeId: NodeId): MemberState | undefined {
    return this.known.stateOf(nodeId);
  }

  /**
   * The listener is called when a member changes state or starts a new incarnation. `before` is undefined for a new
   * member.
   */
  onChange(listener: MemberListener): void {
    this.known.onChange(listener);
  }

  /** The listener is called for every message from a node with a newer map epoch than the one given to `setFacts`. */
  onMapEpoch(listener: MapEpochListener): void {
    this.conversation.onMapEpoch(listener);
  }

  /** Removes a member. Gossip from or about its current and earlier incarnations is then ignored. */
  forget(nodeId: NodeId): void {
    this.known.forget(nodeId);
  }

  /**
   * Adds the nodes that the cluster map lists. Nodes never heard from are probed, suspected and declared dead like any
   * other.
   */
  expect(nodeIds: readonly NodeId[]): void {
    this.known.expect(nodeIds);
  }

  private timed(action: () => void): void {
    countBusy(this.counters, this.clock, action);
  }
}
