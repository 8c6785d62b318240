/**
 * The configuration of one nats-server in a topology with one broker per node. It works around these behaviours of
 * nats-server 2.9:
 * - The route between two servers is configured on one side only, so that it uses one connection whose directions are
 *   known.
 * - Servers gossip their route addresses, and dial them directly, bypassing the proxies, whenever the configured route
 *   is down. So every server advertises an address where nothing listens.
 * - Clients would fail over to another server when theirs is partitioned, so no other server is advertised to them.
 */
import { maxPayloadConfig } from '../../base/index.js';
import type { FaultEndpoint } from './types.js';

export type BrokerOptions = {
  readonly name: FaultEndpoint;
  /** The same for all brokers of the cluster. */
  readonly clusterName: string;
  /** The listen address: 127.0.0.1 behind proxies, or the host's address in its network namespace. */
  readonly host: string;
  readonly clientPort: number;
  readonly routePort: number;
  /** The `host:port` at which this broker reaches each later host in the list: a proxy, or that host's own address. */
  readonly routes: readonly string[];
  /** If set, the route port admits only servers with this password. */
  readonly routePassword?: string | undefined;
  /** A client that reads nothing for this long is dropped as a slow consumer. */
  readonly writeDeadlineMs: number;
  /** A client with more pending bytes than this is dropped as a slow consumer. */
  readonly maxPendingBytes: number;
  /**
   * An idle or new connection that answers no ping is closed after `pingsOutMax + 1` intervals. Before 2.9.16,
   * nats-server postpones pings while it writes to a connection, so only intervals without traffic count.
   */
  readonly pingIntervalMs?: number;
  readonly pingsOutMax?: number;
};

/** The route address that is gossiped. Nothing listens there. */
const deadAddress = '127.0.0.1:1';

/** Returns the text of the configuration file for `nats-server -c`. */
export function brokerConfig(options: BrokerOptions): string {
  const { name, clusterName, host, clientPort, routePort, routes, writeDeadlineMs, maxPendingBytes } = options;
  const { pingIntervalMs = 1000, pingsOutMax = 2, routePassword } = options;
  const login = routePassword === undefined ? '' : `route:${routePassword}@`;
  const authorization =
    routePassword === undefined ? '' : `  authorization { user: route, password: "${routePassword}" }\n`;
  return `server_name: "${name}"
listen: "${host}:${clientPort}"
ping_interval: "${pingIntervalMs}ms"
ping_max: ${pingsOutMax}
write_deadline: "${writeDeadlineMs}ms"
max_pending: ${maxPendingBytes}
${maxPayloadConfig}cluster {
  name: "${clusterName}"
  listen: "${host}:${routePort}"
  advertise: "${deadAddress}"
  no_advertise: true
${authorization}  routes: [${routes.map((route) => `"nats://${login}${route}"`).join(', ')}]
}
`;
}
