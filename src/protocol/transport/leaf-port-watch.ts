/**
 * Detects leafnode ports that admit a connection without a login to the account of the nodes, for the node's status and
 * its log. Before 2.12, nats-server puts such a connection into the global account even if clients must log in
 * (`processClientOrLeafAuthentication` in its server/auth.go).
 *
 * Invariant: a probe connects only to `jetstreamLeafServers`, and publishes only to an inbox of this node.
 */
import {
  type Clock,
  emptyBytes,
  isRingraftError,
  type Logger,
  parseNatsAddress,
  pauseUnlessAborted,
} from '../../base/index.js';
import { type NodeStatus, openLeafPortWarning } from '../wire/index.js';
import type { Bus } from './bus.js';
import type { NatsLogin } from './credential-check.js';
import { hasCredentials, isConnection } from './nats-dial.js';
import { currentLoginOf } from './reloadable-login.js';
import { type PooledServer, ServerPool } from './server-pool.js';
import type { WireConnection } from './wire-connection.js';
import { dialWire } from './wire-dial.js';

type Parts = { readonly clock: Clock; readonly logger: Logger; readonly bus: Bus };
type Settings = { readonly nats: NatsLogin; readonly jetstreamLeafServers?: readonly string[] | undefined };

/** The pause after each result. It is long for a closed port, because the server logs every refused login. */
export const probeAgainMs = { unknown: 5000, open: 30_000, closed: 600_000 } as const;
type PortState = keyof typeof probeAgainMs;

const timeoutMs = 5000;
/** The test message is repeated, because the subscription takes time to reach the other servers of a NATS cluster. */
const testPausesMs = [20, 100, 400, 1500, 3000];

const logsIn = (nats: NatsLogin): boolean =>
  nats.tls?.certFile !== undefined || [nats, ...nats.servers.map(parseNatsAddress)].some(hasCredentials);

export class LeafPortWatch {
  private readonly open = new Set<string>();
  private readonly stopping = new AbortController();

  constructor(
    private readonly parts: Parts,
    private readonly settings: Settings,
  ) {
    // If the node itself needs no login, the client port is just as open.
    if (!logsIn(settings.nats)) return;
    const withoutLogins = (settings.jetstreamLeafServers ?? []).map((url) => parseNatsAddress(url).shown);
    for (const server of new ServerPool(withoutLogins).all) void this.watch(server);
  }

  get status(): Pick<NodeStatus, 'openLeafPorts'> {
    return this.open.size === 0 ? {} : { openLeafPorts: [...this.open].sort() };
  }

  stop(): void {
    this.stopping.abort();
  }

  private async watch(server: PooledServer): Promise<void> {
    const { clock, logger } = this.parts;
    const { signal } = this.stopping;
    const { shown } = server;
    while (!signal.aborted) {
      const { tls } = currentLoginOf(this.settings.nats) ?? this.settings.nats;
      const state = await this.probe(server, tls).catch((error: unknown): PortState => {
        // The CA file is unreadable, or the bus is disconnected. Both are reported elsewhere.
        if (isRingraftError(error)) return 'unknown';
        throw error;
      });
      if (signal.aborted) return;
      if (state === 'open' && !this.open.has(shown)) {
        this.open.add(shown);
        logger.warn({}, openLeafPortWarning(shown));
      }
      if (state === 'closed' && this.open.delete(shown))
        logger.info({}, `the leafnode port ${shown} is no longer open`);
      await pauseUnlessAborted(clock, probeAgainMs[state], signal);
    }
  }

  private async probe(server: PooledServer, tls: NatsLogin['tls']): Promise<PortState> {
    const inbox = this.parts.bus.newInbox();
    const options = {
      // A server may replace a leaf connection with a newer one of the same name.
      name: `ringraft login check ${inbox.split('.').at(-1)}`,
      servers: [server.shown],
      tls: tls && { caFile: tls.caFile, handshakeFirst: tls.handshakeFirst },
    };
    const { signal } = this.stopping;
    const attempt = await dialWire(server, options, { lane: 'client', timeoutMs, signal, isLeaf: true });
    if (!isConnection(attempt)) {
      if (!attempt.isRejection) return 'unknown';
      // The port may lack the TLS that this node requires, and a stranger does not.
      const hasRequiredTls = attempt.code !== 'DENIED' && (tls !== undefined || server.wantsTls);
      const isOpen = hasRequiredTls && (await this.probe({ ...server, wantsTls: false }, undefined)) === 'open';
      return isOpen ? 'open' : 'closed';
    }
    try {
      return (await this.reaches(attempt, inbox)) ? 'open' : 'closed';
    } finally {
      attempt.destroy();
    }
  }

  /** A connection that the server has put into another account does not reach the inbox. */
  private async reaches(connection: WireConnection, inbox: string): Promise<boolean> {
    const { bus, clock } = this.parts;
    let hasArrived = false;
    const subscription = bus.subscribe('client', inbox, () => {
      hasArrived = true;
    });
    try {
      await bus.flush('client');
      for (const pauseMs of testPausesMs) {
        connection.publish(inbox, emptyBytes, 0);
        await pauseUnlessAborted(clock, pauseMs, this.stopping.signal);
        await bus.flush('client');
        if (hasArrived) break;
      }
      return hasArrived;
    } finally {
      subscription.unsubscribe();
    }
  }
}
