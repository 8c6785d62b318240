/**
 * The round-robin pool of NATS servers: those that were configured, and those discovered from a server's INFO.
 *
 * Invariant: discovery never removes a configured server.
 */
import { isIP } from 'node:net';
import { hasTlsScheme, type NatsAddress, parseNatsAddress } from '../../base/index.js';

export type PooledServer = NatsAddress & {
  /** The name that the server's certificate must have. */
  readonly certificateName: string;
  /** The address has the scheme `tls://` or `wss://`. Falling back to plain text would expose the password. */
  readonly wantsTls: boolean;
  readonly wasNamed: boolean;
};

const placeOf = ({ host, port }: NatsAddress): string => `${host}:${port}`;

export function shuffled<T>(items: readonly T[], random: () => number): T[] {
  return items
    .map((item) => ({ item, at: random() }))
    .sort((one, other) => one.at - other.at)
    .map(({ item }) => item);
}

export class ServerPool {
  private servers: PooledServer[];

  /** Shuffles the servers, so that not all clients connect to the first. */
  constructor(named: readonly string[], random: () => number = Math.random) {
    const servers = named.map(parseNatsAddress).map((server) => ({
      ...server,
      certificateName: server.host,
      wantsTls: hasTlsScheme(server),
      wasNamed: true,
    }));
    this.servers = shuffled(servers, random);
  }

  get all(): readonly PooledServer[] {
    return this.servers;
  }

  get configured(): readonly PooledServer[] {
    return this.servers.filter(({ wasNamed }) => wasNamed);
  }

  get size(): number {
    return this.servers.length;
  }

  /** Returns the next server and moves it to the end of the list. */
  next(): PooledServer {
    const [server] = this.servers.splice(0, 1) as [PooledServer];
    this.servers.push(server);
    return server;
  }

  /** Moves the server to the end of the list, so that a lane that loses it tries the others first. */
  tryLast(server: PooledServer): void {
    this.servers = [...this.servers.filter((other) => other !== server), server];
  }

  /**
   * Updates the discovered servers from the addresses that `teller` advertises for its cluster. They get the same
   * credentials as `teller`.
   */
  learn(teller: PooledServer, told: readonly string[]): void {
    const { user, password, token, wantsTls } = teller;
    const access = { ...(user === undefined ? {} : { user, password }), ...(token === undefined ? {} : { token }) };
    const news = new Map(
      told.map(parseNatsAddress).map((server): [string, PooledServer] => {
        // A certificate rarely contains an IP address, but does contain the name by which the cluster was reached.
        const certificateName = isIP(server.host) === 0 ? server.host : namedFor(teller, server.host);
        return [placeOf(server), { ...server, ...access, certificateName, wantsTls, wasNamed: false } as PooledServer];
      }),
    );
    const kept = this.servers.filter((server) => server.wasNamed || server === teller || news.has(placeOf(server)));
    for (const server of kept) news.delete(placeOf(server));
    this.servers = [...kept, ...news.values()];
  }
}

const namedFor = ({ certificateName }: PooledServer, host: string): string =>
  isIP(certificateName) === 0 ? certificateName : host;
