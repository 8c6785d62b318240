/**
 * Finds a nats-server that is running, but gets no messages from a source server. NATS forwards a message over one route
 * at most, so the clients of such a server do not reach the source's subscribers. The watch subscribes at every other
 * server to a subject on which a client of the source publishes regularly, and compares with what the lane gets.
 *
 * Invariants:
 * 1. A message counts as missed only once that server has answered a ping. A dead or frozen server is no cut route.
 * 2. Only the messages on the lane drive the watch, so a slow publisher is no cut route either.
 */
import { isRingraftError } from '../../../base/index.js';
import type { Connection, ServerInfo } from '../connections/connection.js';
import { isConnection } from '../connections/nats-dial.js';
import { serverKey } from '../leaf/standby-rules.js';
import type { NatsLane } from './nats-lane.js';
import type { PooledServer } from './server-pool.js';

export type RouteWatch = {
  /** Call it for each message that the lane gets. A second subscription there would take its "no responders". */
  onMessage(): void;
  hasBrokenRoute(): boolean;
  close(): void;
};

/** `sourceServer` is a result of `Bus.serverOf`. The watch ends with the current connection of the client lane. */
export type WatchRoutes = (subject: string, sourceServer: string) => RouteWatch;

const maxMissedMessages = 4;
/** An address that has failed is dialled again after this many messages. */
const redialAfterMessages = 20;

type AddressState = {
  /** The server that last answered there. Several addresses may lead to one. */
  server?: string | undefined;
  nextDialAtMessage: number;
};

type RouteObserver = {
  readonly connection: Connection;
  hasReceived: boolean;
  isPinging: boolean;
  missedMessages: number;
};

export class NatsRouteWatch implements RouteWatch {
  private readonly stateByAddress = new WeakMap<PooledServer, AddressState>();
  /** By server. */
  private readonly observers = new Map<string | undefined, RouteObserver>();
  private readonly ownServer: string | undefined;
  private messageCount = 0;
  private isClosed = false;

  constructor(
    private readonly lane: NatsLane,
    private readonly subject: string,
    private readonly sourceServer: string,
  ) {
    const { connection } = lane;
    this.ownServer = connection?.info && serverKey(connection.info);
    void connection?.closed.then(() => this.close());
  }

  hasBrokenRoute(): boolean {
    return [...this.observers.values()].some(({ missedMessages }) => missedMessages >= maxMissedMessages);
  }

  close(): void {
    this.isClosed = true;
    for (const { connection } of this.observers.values()) connection.destroy();
  }

  onMessage(): void {
    this.messageCount++;
    for (const observer of this.observers.values()) void countMissedMessage(observer);
    for (const server of this.lane.pool.all) {
      const address = this.stateByAddress.get(server) ?? { nextDialAtMessage: 0 };
      this.stateByAddress.set(server, address);
      if (this.messageCount >= address.nextDialAtMessage && this.needsObserver(address.server))
        void this.dial(server, address);
    }
  }

  private needsObserver(server: string | undefined): boolean {
    return !this.isClosed && server !== this.sourceServer && server !== this.ownServer && !this.observers.has(server);
  }

  private async dial(server: PooledServer, address: AddressState): Promise<void> {
    const acceptsServer = (info: ServerInfo): boolean => {
      address.server = serverKey(info);
      return this.needsObserver(address.server);
    };
    address.nextDialAtMessage = Number.POSITIVE_INFINITY;
    try {
      const attempt = await this.lane.dial(server, acceptsServer);
      if (!isConnection(attempt)) return;
      if (this.needsObserver(address.server)) this.observe(address.server, attempt);
      else attempt.destroy();
    } catch (error) {
      // Certificate and key files may be missing briefly while they are renewed.
      if (!isRingraftError(error)) throw error;
    } finally {
      address.nextDialAtMessage = this.messageCount + redialAfterMessages;
    }
  }

  private observe(server: string | undefined, connection: Connection): void {
    const observer = { connection, hasReceived: true, isPinging: false, missedMessages: 0 };
    this.observers.set(server, observer);
    connection.subscribe(this.subject, undefined, () =>
      Object.assign(observer, { hasReceived: true, missedMessages: 0 }),
    );
    void connection.closed.then(() => this.observers.delete(server));
  }
}

async function countMissedMessage(observer: RouteObserver): Promise<void> {
  if (observer.isPinging) return;
  if (!observer.hasReceived) {
    observer.isPinging = true;
    if ((await observer.connection.flush()) && !observer.hasReceived) observer.missedMessages++;
    observer.isPinging = false;
  }
  observer.hasReceived = false;
}
