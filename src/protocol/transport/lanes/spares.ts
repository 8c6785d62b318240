/**
 * Keeps the spare connections of a node or a client. Several addresses may lead to one server, and one address to several.
 *
 * Invariants:
 * 1. A server has at most one spare. A further connection to it is left before the login.
 * 2. An advertised address counts as unreachable only if it has worked before. Many are not meant for this network.
 */
import { isRingraftError, RetryPacer, systemClock } from '../../../base/index.js';
import type { Connection, ServerInfo, Subscription } from '../connections/connection.js';
import { isConnection } from '../connections/nats-dial.js';
import type { Spare, Spares } from './movable-lane.js';
import type { DialledConnection, NatsLane } from './nats-lane.js';
import type { PooledServer } from './server-pool.js';

/** The probes grow with the square of this number. The servers of the node's lanes get a spare in any case. */
const maxSpares = 7;
/** Behind a single address, the node looks for the smallest number of servers that offers a way around a broken route. */
const expectedServers = 3;
/** The longest pause between attempts to reach a server that is known to be missing. */
const maxMissingPauseMs = 3000;
/** One failure may be a race, for example with the renewal of a certificate. */
const failuresIfUnreachable = 2;

type AddressState = {
  readonly pacer: RetryPacer;
  /** The server that last answered there. */
  server?: string | undefined;
  name?: string;
  failures: number;
  wasTried?: true;
  /** Whether NATS has refused the last spare its probes. */
  isRefused?: boolean;
};

type OpenSpare = Spare & {
  readonly connection: Connection;
  readonly address: PooledServer;
  readonly subscription: Subscription;
};

const isUnreachable = ({ isConfigured }: PooledServer, { server, failures }: AddressState): boolean =>
  failures >= failuresIfUnreachable && (isConfigured || server !== undefined);

export class NatsSpares implements Spares {
  all: readonly OpenSpare[] = [];
  onProbe: Spares['onProbe'] = () => {};
  chooseReplacement: Spares['chooseReplacement'] = () => undefined;
  private readonly states = new WeakMap<PooledServer, AddressState>();
  private knownServers: readonly string[] = [];
  private mostSpares = 0;
  private requestCount = 0;
  private isClosed = false;

  /** `lane` supplies the addresses and the login. Only nodes can test that an advertised server is no stranger. */
  constructor(
    private readonly lane: NatsLane,
    private readonly probeSubject: string,
    private readonly addresses: 'all' | 'configured' = 'all',
  ) {}

  get unreachable(): readonly string[] {
    const names = this.lane.pool.all.flatMap((address) => {
      const state = this.stateOf(address);
      return isUnreachable(address, state) && !this.has(state.server) ? [state.name ?? address.shown] : [];
    });
    return [...new Set(names)].filter((name) => !this.all.some((spare) => spare.name === name)).sort();
  }

  get hasUntriedServer(): boolean {
    return this.lane.pool.configured.some((address) => !this.stateOf(address).wasTried) && this.all.length < maxSpares;
  }

  refill(knownServers: readonly string[]): void {
    this.knownServers = knownServers;
    const { [this.addresses]: addresses, configured } = this.lane.pool;
    const isHidden = (server: string): boolean =>
      !this.all.some((spare) => spare.server === server && spare.isConfigured) &&
      !configured.some((address) => this.stateOf(address).server === server);
    const isSearching = knownServers.some(isHidden) || (configured.length === 1 && this.all.length < expectedServers);
    for (const address of addresses) {
      const state = this.stateOf(address);
      // A reported server is dialled even if it would get no spare, because only that ends the report.
      const isReported = isUnreachable(address, state) && !this.has(state.server);
      if (isReported || this.needsSpare(state.server) || (isSearching && address.isConfigured)) {
        const isMissing = isUnreachable(address, state) || (address.isConfigured && this.all.length < this.mostSpares);
        const maxPauseMs = isMissing ? maxMissingPauseMs : undefined;
        void state.pacer.runIfDue(() => this.dial(address, state), maxPauseMs);
      } else if (state.isRefused !== true) state.pacer.reset();
    }
  }

  /** Gives up the spare that should replace a lane's connection to `server`. */
  readonly take = (server: string | undefined): DialledConnection<Connection> | undefined => {
    const chosen = this.chooseReplacement(server);
    const spare = this.all.find((candidate) => candidate === chosen && !candidate.connection.isClosed);
    if (spare === undefined) return undefined;
    this.remove(spare);
    this.stateOf(spare.address).pacer.reset();
    spare.connection.unsubscribe(spare.subscription);
    return { connection: spare.connection, server: spare.address };
  };

  close(): void {
    this.isClosed = true;
    for (const { connection } of this.all) connection.destroy();
  }

  private stateOf(address: PooledServer): AddressState {
    const state = this.states.get(address) ?? { pacer: new RetryPacer(systemClock), failures: 0 };
    this.states.set(address, state);
    return state;
  }

  private has(server: string | undefined): boolean {
    return this.all.some((spare) => spare.server === server);
  }

  private needsSpare(server: string | undefined): boolean {
    if (this.isClosed || this.has(server)) return false;
    return this.all.length < maxSpares || this.knownServers.some((known) => known === server);
  }

  /** A configured address replaces an advertised one that has answered sooner. */
  private supersededSpare({ isConfigured }: PooledServer, server: string | undefined): OpenSpare | undefined {
    return this.all.find((spare) => spare.server === server && isConfigured && !spare.isConfigured);
  }

  private async dial(address: PooledServer, state: AddressState): Promise<void> {
    let isNeeded = true;
    const acceptsServer = ({ server_id: server, server_name: name }: ServerInfo): boolean => {
      Object.assign(state, { server, name: name === undefined || name === server ? address.shown : name });
      isNeeded = this.needsSpare(server) || this.supersededSpare(address, server) !== undefined;
      return isNeeded;
    };
    try {
      const attempt = await this.lane.dial(address, acceptsServer, 'spare');
      state.failures = isConnection(attempt) || !isNeeded ? 0 : state.failures + 1;
      if (isConnection(attempt)) this.add(attempt, address, state);
    } catch (error) {
      // Certificate and key files may be missing briefly while they are renewed.
      if (!isRingraftError(error)) throw error;
    }
    state.wasTried = true;
  }

  private add(connection: Connection, address: PooledServer, state: AddressState): void {
    const server = connection.info?.server_id;
    const superseded = this.supersededSpare(address, server);
    if (superseded !== undefined) this.remove(superseded).connection.destroy();
    if (server === undefined || !this.needsSpare(server)) {
      connection.destroy();
      return;
    }
    const isNameShared = state.name === address.shown && this.all.some(({ name }) => name === state.name);
    const spare: OpenSpare = {
      server,
      name: isNameShared ? `${state.name} (id ${server.slice(0, 8)})` : (state.name as string),
      address,
      connection,
      isConfigured: address.isConfigured,
      subscription: connection.subscribe(this.probeSubject, undefined, ({ payload }) => {
        state.isRefused = false;
        this.onProbe(spare, payload.toString());
      }),
      sendProbe: (text) => void connection.publish(this.probeSubject, Buffer.from(text), Buffer.byteLength(text)),
      request: (subject, payload, handler) => {
        const replyTo = `${this.probeSubject}.${++this.requestCount}`;
        const subscription = connection.subscribe(replyTo, undefined, handler);
        connection.publish(subject, payload, payload.length, { replyTo });
        return () => connection.unsubscribe(subscription);
      },
    };
    // A spare that NATS has refused something would report broken routes.
    const onRefusal = (): void => {
      state.isRefused = true;
      connection.destroy();
    };
    const onInfo = (): void => void (connection.info?.ldm === true && connection.destroy());
    connection.events = { onInfo, onViolation: onRefusal, onError: onRefusal };
    this.all = [...this.all, spare];
    this.mostSpares = Math.max(this.mostSpares, this.all.length);
    void connection.closed.then(() => this.remove(spare));
  }

  private remove(spare: OpenSpare): OpenSpare {
    this.all = this.all.filter((other) => other !== spare);
    return spare;
  }
}
