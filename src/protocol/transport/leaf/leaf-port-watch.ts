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
} from '../../../base/index.js';
import { type NodeStatus, openLeafPortWarning } from '../../wire/index.js';
import type { Bus } from '../bus.js';
import { hasCredentials, isConnection } from '../connections/nats-dial.js';
import type { NatsLogin } from '../credentials/credential-check.js';
import { currentLoginOf } from '../credentials/reloadable-login.js';
import { type PooledServer, ServerPool } from '../lanes/server-pool.js';
import type { WireConnection } from '../wire-client/wire-connection.js';
import { dialWire } from '../wire-client/wire-dial.js';

type LeafPortMonitorDeps = { readonly clock: Clock; readonly logger: Logger; readonly bus: Bus };
type LeafPortSettings = { readonly nats: NatsLogin; readonly jetstreamLeafServers?: readonly string[] | undefined };

/** The pause after each result. It is long for a closed port, because the server logs every refused login. */
export const reprobeDelayMs = { unknown: 5000, open: 30_000, closed: 600_000 } as const;
type PortState = keyof typeof reprobeDelayMs;

const timeoutMs = 5000;
/** The test message is repeated, because the subscription takes time to reach the other servers of a NATS cluster. */
const testPausesMs = [20, 100, 400, 1500, 3000];

const requiresLogin = (nats: NatsLogin): boolean =>
  nats.tls?.certFile !== undefined || [nats, ...nats.servers.map(parseNatsAddress)].some(hasCredentials);

export class OpenLeafPortMonitor {
  private readonly openPorts = new Set<string>();
  private readonly stopController = new AbortController();

  constructor(
    private readonly deps: LeafPortMonitorDeps,
    private readonly settings: LeafPortSettings,
  ) {
    // If the node itself needs no login, the client port is just as open.
    if (!requiresLogin(settings.nats)) return;
    const redactedAddresses = (settings.jetstreamLeafServers ?? []).map((url) => parseNatsAddress(url).shown);
    for (const server of new ServerPool(redactedAddresses).all) void this.probePeriodically(server);
  }

  get status(): Pick<NodeStatus, 'openLeafPorts'> {
    return this.openPorts.size === 0 ? {} : { openLeafPorts: [...this.openPorts].sort() };
  }

  stop(): void {
    this.stopController.abort();
  }

  private async probePeriodically(server: PooledServer): Promise<void> {
    const { clock, logger } = this.deps;
    const { signal } = this.stopController;
    const { shown: displayAddress } = server;
    while (!signal.aborted) {
      const { tls } = currentLoginOf(this.settings.nats) ?? this.settings.nats;
      const state = await this.probe(server, tls).catch((error: unknown): PortState => {
        // The CA file is unreadable, or the bus is disconnected. Both are reported elsewhere.
        if (isRingraftError(error)) return 'unknown';
        throw error;
      });
      if (signal.aborted) return;
      if (state === 'open' && !this.openPorts.has(displayAddress)) {
        this.openPorts.add(displayAddress);
        logger.warn({}, openLeafPortWarning(displayAddress));
      }
      if (state === 'closed' && this.openPorts.delete(displayAddress))
        logger.info({}, `the leafnode port ${displayAddress} is no longer open`);
      await pauseUnlessAborted(clock, reprobeDelayMs[state], signal);
    }
  }

  private async probe(server: PooledServer, tls: NatsLogin['tls']): Promise<PortState> {
    const inbox = this.deps.bus.newInbox();
    const options = {
      // A server may replace a leaf connection with a newer one of the same name.
      name: `ringraft login check ${inbox.split('.').at(-1)}`,
      servers: [server.shown],
      tls: tls && { caFile: tls.caFile, handshakeFirst: tls.handshakeFirst },
    };
    const { signal } = this.stopController;
    const attempt = await dialWire(server, options, { lane: 'client', timeoutMs, signal, isLeaf: true });
    if (!isConnection(attempt)) {
      if (!attempt.isRejection) return 'unknown';
      // The port may lack the TLS that this node requires, and a stranger does not.
      const hasRequiredTls = attempt.code !== 'DENIED' && (tls !== undefined || server.requiresTls);
      const isOpen = hasRequiredTls && (await this.probe({ ...server, requiresTls: false }, undefined)) === 'open';
      return isOpen ? 'open' : 'closed';
    }
    try {
      return (await this.reachesInbox(attempt, inbox)) ? 'open' : 'closed';
    } finally {
      attempt.destroy();
    }
  }

  /** A connection that the server has put into another account does not reach the inbox. */
  private async reachesInbox(connection: WireConnection, inbox: string): Promise<boolean> {
    const { bus, clock } = this.deps;
    let hasArrived = false;
    const subscription = bus.subscribe('client', inbox, () => {
      hasArrived = true;
    });
    try {
      await bus.flush('client');
      for (const pauseMs of testPausesMs) {
        connection.publish(inbox, emptyBytes, 0);
        await pauseUnlessAborted(clock, pauseMs, this.stopController.signal);
        await bus.flush('client');
        if (hasArrived) break;
      }
      return hasArrived;
    } finally {
      subscription.unsubscribe();
    }
  }
}
