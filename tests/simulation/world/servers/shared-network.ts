/**
 * A network of three nats-servers that all processes share. Each lane, spare and leaf link is a connection to one of them.
 * Messages are lost only with a connection or route, so the random faults of `Network` do not apply.
 */
import { RingraftError } from '../../../../src/base/index.js';
import type {
  Bus,
  BusSubscription,
  Lane,
  MovableLanes,
  PublishOptions,
} from '../../../../src/protocol/transport/index.js';
import { ClientPlacer } from '../../../../src/protocol/transport/lanes/client-placer.js';
import { serverKey } from '../../../../src/protocol/transport/leaf/standby-rules.js';
import { matches } from '../../../support/fakes/local-bus.js';
import { Network, SimEndpoint, type SimListener } from '../network.js';
import type { SimProcess } from '../sim-process.js';
import type { SimWorld } from '../world.js';
import type { SimConnection, UnboundListener } from './sim-connection.js';
import { SimLane, type SimLink, SimSpares } from './sim-lanes.js';
import { type Envelope, SimServer } from './sim-server.js';

export type SharedServers = {
  /** Whether each process can use only its own server. */
  readonly isPinned: boolean;
  readonly knowsRemoteStandbys: boolean;
};

export class SharedNetwork extends Network {
  readonly servers: readonly SimServer[] = ['s1', 's2', 's3'].map((name) => new SimServer(this, name));
  readonly isPinned: boolean;
  /** Sees a message at each server on its way. */
  onServerRead: (envelope: Envelope) => void = () => {};
  private readonly endpoints = new Set<SharedEndpoint>();

  constructor(world: SimWorld, { isPinned, knowsRemoteStandbys }: SharedServers) {
    super(world);
    this.isPinned = isPinned;
    this.knowsRemoteStandbys = knowsRemoteStandbys;
    this.hasSingleServer = false;
    this.connectRoutes();
  }

  connectRoutes(): void {
    for (const server of this.servers) for (const peer of this.servers) if (peer !== server) server.connectRoute(peer);
  }

  /** With `server`, the process uses only that one. Pinned nodes take the servers in turn. */
  override connect(name: string, process: SimProcess, server?: SimServer): SharedEndpoint {
    const { servers, isPinned, world } = this;
    const ownServer = isPinned ? servers[(Number(/\d+/.exec(name)?.[0]) - 1) % servers.length] : undefined;
    const home = server ?? ownServer ?? world.pick(servers);
    const endpoint = new SharedEndpoint(this, name, process, home, isPinned || server ? [home] : servers);
    this.endpoints.add(endpoint);
    return endpoint;
  }

  /** A client that was given all servers, whether or not the nodes are pinned. It begins at `home`. */
  connectWithList(name: string, process: SimProcess, home: SimServer): SharedEndpoint {
    const endpoint = new SharedEndpoint(this, name, process, home, this.servers);
    this.endpoints.add(endpoint);
    return endpoint;
  }

  override disconnect(endpoint: SharedEndpoint): void {
    this.endpoints.delete(endpoint);
    endpoint.closePlacer();
    for (const link of endpoint.links) link.close();
    for (const connection of endpoint.connections) connection.destroy();
  }

  /** The subscriptions that the processes have on their current connections. */
  override subscribersOf(subject: string): readonly SimListener[] {
    const tokens = subject.split('.');
    const subscribers: SimListener[] = [];
    for (const { listeners, connection } of [...this.endpoints].flatMap(({ links }) => links)) {
      for (const listener of listeners)
        if (connection && matches(listener.pattern, tokens))
          subscribers.push({ ...listener, server: connection.server.name });
    }
    return subscribers;
  }
}

export class SharedEndpoint extends SimEndpoint {
  readonly world: SimWorld;
  readonly links: SimLink[] = [];
  /** All open connections, including spares and those that are being drained. */
  readonly connections = new Set<SimConnection>();
  private readonly lanes = new Map<Lane, SimLane>();
  private clientPlacer: ClientPlacer | undefined;

  constructor(
    private readonly shared: SharedNetwork,
    name: string,
    process: SimProcess,
    /** The first server of the client lane. */
    readonly home: SimServer,
    private readonly configuredServers: readonly SimServer[],
  ) {
    super(shared, name, process);
    this.world = shared.world;
    this.lane('client');
  }

  /** The servers that the process may use. A change of server would reorder its messages. */
  get servers(): readonly SimServer[] {
    return this.shared.orderedSenders.has(this.name) ? [this.home] : this.configuredServers;
  }

  /** As in the product, only a client with several servers has one. A node has a Raft lane, and places its own lanes. */
  get placer(): ClientPlacer | undefined {
    if (this.servers.length === 1 || this.lanes.has('raft')) return undefined;
    const openSpares = () => new SimSpares(this);
    this.clientPlacer ??= new ClientPlacer({
      bus: this,
      clock: this.process.clock,
      lane: this.lane('client'),
      openSpares,
    });
    return this.clientPlacer;
  }

  closePlacer(): void {
    this.clientPlacer?.close();
  }

  /** A lane connects when it is first used. */
  lane(name: Lane): SimLane {
    let lane = this.lanes.get(name);
    if (lane === undefined) {
      lane = new SimLane(this, name, (isConnected) => {
        for (const listener of this.connectionListeners) listener(name, isConnected);
      });
      this.lanes.set(name, lane);
      this.links.push(lane);
    }
    return lane;
  }

  openMovableLanes(): MovableLanes {
    const [raft, snapshot, client] = [this.lane('raft'), this.lane('snapshot'), this.lane('client')];
    const spares = new SimSpares(this);
    for (const lane of [raft, client]) lane.takeSpare = spares.take;
    return { raft, snapshot, client, spares };
  }

  newListener(...[lane, subject, handler, { queue, weight = 1 } = {}]: Parameters<Bus['subscribe']>): UnboundListener {
    return { owner: this, lane, pattern: subject.split('.'), handler, queue, weight, isStandby: false };
  }

  override subscribe(...[lane, subject, handler, options]: Parameters<Bus['subscribe']>): BusSubscription {
    return this.lane(lane).subscribe(this.newListener(lane, subject, handler, options));
  }

  override publish(lane: Lane, subject: string, payload: Buffer, options?: PublishOptions): void {
    if (payload.length > this.maxPayloadBytes) throw new RingraftError('TOO_LARGE', 'too large for the bus');
    this.lane(lane).connection?.publish(lane, subject, payload, options);
  }

  override serverOf(lane: Lane = 'client'): string | undefined {
    const { connection } = this.lane(lane);
    return connection && serverKey(connection.info);
  }

  override isConnected(lane: Lane = 'client'): boolean {
    return this.lane(lane).connection !== undefined;
  }

  override async flush(lane: Lane = 'client'): Promise<void> {
    if (!(await this.lane(lane).connection?.flush()))
      throw new RingraftError('UNREACHABLE', 'the connection to NATS is lost');
  }
}
