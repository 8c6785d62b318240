/**
 * Failure detection after SWIM (Das, Gupta, Motivala, DSN 2002), with Lifeguard's extensions where they pay: every
 * node learns of every other whether it is there, from whoever can reach it, so that one bad link condemns nobody.
 *
 * This file puts it together, and is what the rest of the program calls. `Periods` does what time brings, `Conversation` what
 * messages bring, and `Members` has what comes of both.
 */
import type { Clock, Logger, NodeId, Random } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import { gossipAllSubject, gossipSubject, type NodeFacts } from '../../../protocol/wire/index.js';
import { Conversation, type MapEpochListener } from './conversation.js';
import { countBusy, type GossipCounters, noCounts } from './counters.js';
import { Courier } from './courier.js';
import { GossipExchange } from './exchange.js';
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
  private readonly courier: Courier;
  private readonly known: Members;
  private readonly periods: Periods;
  private readonly conversation: Conversation;
  private readonly inbox: string;
  private readonly subscriptions: BusSubscription[] = [];

  constructor(parts: FailureDetectorParts, options: FailureDetectorOptions) {
    const { counters } = this;
    const { bus, clock, random } = parts;
    const settings = settingsOf(options);
    const roster = new Roster(counters);
    const own = new OwnRecord(settings.nodeId, settings.life, settings.factsIntervalMs);
    const courier = new Courier(bus, random, settings, roster, own, counters);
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
    this.conversation = new Conversation({ ...shared, members, periods });
    bus.onConnectionChange((lane) => {
      if (lane === 'raft' && periods.isRunning) this.timed(() => periods.checkConnection(clock.nowMs()));
    });
  }

  /** Begins to probe. `seeds` are expected to be there. */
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

  /** Says that this node stops of its own will. It probes no more, and still answers until `stop`. */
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

  /** What others shall know of this node. The epoch of the map is told at once, the rest every so often. */
  setFacts(facts: NodeFacts): void {
    this.own.setFacts(facts);
    this.courier.publishFacts(this.clock.nowMs());
  }

  /** All members, this node among them, by id. */
  members(): readonly Member[] {
    return this.known.all();
  }

  /** Undefined: never heard of. */
  member(nodeId: NodeId): Member | undefined {
    return this.known.get(nodeId);
  }

  /** Undefined: never heard of. */
  stateOf(nodeId: NodeId): MemberState | undefined {
    return this.known.stateOf(nodeId);
  }

  /** Called when a member's state changes or it begins a new life; `before` is undefined for one never heard of. */
  onChange(listener: MemberListener): void {
    this.known.onChange(listener);
  }

  /** Called for every message of a node that knows of a newer cluster map than `setFacts` told of. */
  onMapEpoch(listener: MapEpochListener): void {
    this.conversation.onMapEpoch(listener);
  }

  /** It is no member any more: whatever comes of its life or an earlier one is ignored. */
  forget(nodeId: NodeId): void {
    this.known.forget(nodeId);
  }

  /** They should be there, says the cluster map. Those never heard of are probed, suspected and dead like any other. */
  expect(nodeIds: readonly NodeId[]): void {
    this.known.expect(nodeIds);
  }

  private timed(action: () => void): void {
    countBusy(this.counters, this.clock, action);
  }
}
