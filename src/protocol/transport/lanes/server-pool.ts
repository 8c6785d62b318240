/**
 * The round-robin pool of NATS servers: those that were configured, and those discovered from a server's INFO.
 *
 * Invariant: discovery never removes a configured server.
 */
import { isIP } from 'node:net';
import { hasTlsScheme, type NatsAddress, parseNatsAddress } from '../../../base/index.js';

export type PooledServer = NatsAddress & {
  /** The name that the server's certificate must have. */
  readonly certificateName: string;
  /** The address has the scheme `tls://` or `wss://`. Falling back to plain text would expose the password. */
  readonly requiresTls: boolean;
  readonly isConfigured: boolean;
};

const hostPortOf = ({ host, port }: NatsAddress): string => `${host}:${port}`;

/** A NATS cluster without a configured name takes a random one, which can change whenever a server starts. */
const stableNameOf = (cluster: string | undefined): string | undefined => cluster?.replace(/^[\dA-Za-z]{22}$/, '');

export function shuffled<T>(items: readonly T[], random: () => number): T[] {
  return items
    .map((item) => ({ item, sortKey: random() }))
    .sort((item, other) => item.sortKey - other.sortKey)
    .map(({ item }) => item);
}

export class ServerPool {
  /** The configured servers, in the order of the configuration. */
  private readonly listed: readonly PooledServer[];
  private servers: PooledServer[];
  /** The name of the NATS cluster that has advertised the discovered servers. */
  private advertisingCluster: string | undefined;

  /** Shuffles the servers, so that not all clients connect to the first. */
  constructor(configuredAddresses: readonly string[], random: () => number = Math.random) {
    this.listed = configuredAddresses.map(parseNatsAddress).map((server) => ({
      ...server,
      certificateName: server.host,
      requiresTls: hasTlsScheme(server),
      isConfigured: true,
    }));
    this.servers = shuffled(this.listed, random);
  }

  get all(): readonly PooledServer[] {
    return this.servers;
  }

  get configured(): readonly PooledServer[] {
    return this.servers.filter(({ isConfigured }) => isConfigured);
  }

  get size(): number {
    return this.servers.length;
  }

  /** A server advertises addresses of its own network. From elsewhere, they may lead to a server of another NATS cluster. */
  isStranger({ isConfigured }: PooledServer, cluster: string | undefined): boolean {
    return !isConfigured && stableNameOf(cluster) !== stableNameOf(this.advertisingCluster);
  }

  /** Makes the configured server at this position the next one. Positions wrap around in both directions. */
  startAt(position: number): void {
    const first = this.listed.at(position % this.listed.length) as PooledServer;
    this.servers = [first, ...this.servers.filter((server) => server !== first)];
  }

  /** Returns the next server and moves it to the end of the list. */
  next(): PooledServer {
    const [server] = this.servers.splice(0, 1) as [PooledServer];
    this.servers.push(server);
    return server;
  }

  /** Moves the server to the end of the list, so that a lane that loses it tries the others first. */
  moveToEnd(server: PooledServer): void {
    const isSame = (other: PooledServer): boolean => hostPortOf(other) === hostPortOf(server);
    this.servers = [...this.servers.filter((other) => !isSame(other)), ...this.servers.filter(isSame)];
  }

  /**
   * Updates the discovered servers from the addresses that `advertiser` advertises for its cluster. They get the same
   * credentials as `advertiser`.
   */
  updateDiscovered(advertiser: PooledServer, advertisedAddresses: readonly string[], cluster?: string): void {
    this.advertisingCluster = cluster;
    const { user, password, token, requiresTls } = advertiser;
    const credentials = {
      ...(user === undefined ? {} : { user, password }),
      ...(token === undefined ? {} : { token }),
    };
    const discoveredServers = new Map(
      advertisedAddresses.map(parseNatsAddress).map((server): [string, PooledServer] => {
        // A certificate rarely contains an IP address, but does contain the name by which the cluster was reached.
        const certificateName = isIP(server.host) === 0 ? server.host : certificateNameFor(advertiser, server.host);
        return [
          hostPortOf(server),
          { ...server, ...credentials, certificateName, requiresTls, isConfigured: false } as PooledServer,
        ];
      }),
    );
    const keptServers = this.servers.filter(
      (server) => server.isConfigured || server === advertiser || discoveredServers.has(hostPortOf(server)),
    );
    for (const server of keptServers) discoveredServers.delete(hostPortOf(server));
    this.servers = [...keptServers, ...discoveredServers.values()];
  }
}

const certificateNameFor = ({ certificateName }: PooledServer, host: string): string =>
  isIP(certificateName) === 0 ? certificateName : host;
