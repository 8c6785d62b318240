/** The simulated counterpart of `LeafLink` on shared servers: one connection for deliveries, and one for the standbys. */
import type { Timer } from '../../../../src/base/index.js';
import type {
  BusMessage,
  BusSubscription,
  LeafPort,
  PublishOptions,
} from '../../../../src/protocol/transport/index.js';
import { fitnessWithOldServers, standbyFitness } from '../../../../src/protocol/transport/leaf/standby-rules.js';
import { splitAckSubject } from '../sim-leaf.js';
import type { SharedEndpoint } from './shared-network.js';
import { SimConnection } from './sim-connection.js';
import { SimLane, SimLink } from './sim-lanes.js';
import type { SimServer } from './sim-server.js';

const retryMs = 500;
const overlapMs = 100;

class SimStandbyLink extends SimLink {
  readonly lossListeners: (() => void)[] = [];
  private followedServer: string | undefined;
  private timer: Timer | undefined;

  fitnessAt(place: Pick<SimServer, 'info'> | undefined, receiver = this.followedServer): number {
    return place === undefined ? standbyFitness.none : fitnessWithOldServers(false, place.info, receiver);
  }

  followServer(server: string): void {
    if (server === this.followedServer) return;
    this.followedServer = server;
    const { connection } = this;
    if (this.fitnessAt(connection) === standbyFitness.none) {
      this.connection = undefined;
      void this.retire(connection, overlapMs);
    }
    this.dialBetterServers();
  }

  dialBetterServers(): void {
    const { servers, process } = this.owner;
    const better = servers.filter((server) => this.isBetter(server));
    for (const server of better) void this.dial(server);
    this.timer?.cancel();
    if (better.length > 0) this.timer = process.clock.after(retryMs, () => this.dialBetterServers());
  }

  private isBetter(server: SimServer): boolean {
    return !this.isClosed && this.fitnessAt(server) > this.fitnessAt(this.connection);
  }

  private async dial(server: SimServer): Promise<void> {
    const connection = new SimConnection(this.owner, server);
    // The product's self-test sends a message from the client lane to the new connection.
    const passesTest = (await connection.logIn()) && this.owner.lane('client').connection?.server.reaches(server);
    if (!passesTest || !this.isBetter(server)) return connection.destroy();
    const previous = this.connection;
    this.adopt(connection, () => {
      this.connection = undefined;
      this.dialBetterServers();
      for (const listener of this.lossListeners) listener();
    });
    await this.retire(previous, overlapMs);
  }
}

export class SharedLeaf implements LeafPort {
  onChange: LeafPort['onChange'] = () => {};
  readonly lane: SimLane;
  private readonly standbyLink: SimStandbyLink;

  constructor(private readonly owner: SharedEndpoint) {
    this.lane = new SimLane(
      owner,
      'leaf',
      () => this.onChange(undefined),
      (subject) => this.onChange(subject),
    );
    this.standbyLink = new SimStandbyLink(owner);
    owner.links.push(this.lane, this.standbyLink);
    this.standbyLink.dialBetterServers();
  }

  get problem(): string | undefined {
    return this.lane.connection === undefined ? 'no leaf connection' : undefined;
  }

  hasSubscriber(subject: string): boolean {
    return this.lane.connection?.subscribedSubjects.has(subject) === true;
  }

  publish(subject: string, payload: Buffer, options: PublishOptions): boolean {
    if (payload.length > this.owner.maxPayloadBytes) return false;
    this.lane.connection?.publish('client', subject, payload, ...splitAckSubject(options));
    return true;
  }

  subscribe(subject: string, queue: string, handler: (message: BusMessage) => void): BusSubscription {
    return this.standbyLink.subscribe({
      ...this.owner.newListener('client', subject, handler, { queue }),
      isStandby: true,
    });
  }

  followServer(server: string): void {
    this.standbyLink.followServer(server);
  }

  isStandbyFor(server: string): boolean {
    return this.standbyLink.fitnessAt(this.standbyLink.connection, server) !== standbyFitness.none;
  }

  onStandbyLost(listener: () => void): void {
    this.standbyLink.lossListeners.push(listener);
  }

  async flush(): Promise<unknown> {
    return this.lane.connection?.flush();
  }

  async close(): Promise<void> {
    this.lane.close();
    this.standbyLink.close();
  }
}
