/**
 * The servers that a connection may go to, in turn: those that were named, and those that a server told of.
 *
 * Invariant: what a server tells of never takes away one that was named.
 */
import { isIP } from 'node:net';
import { type NatsAddress, parseNatsAddress } from '../../base/index.js';

export type PooledServer = NatsAddress & {
  /** What its certificate has to be made out to. */
  readonly certificateName: string;
  /** The address asks for it (`tls://`): without TLS a password would be there for all to read. */
  readonly wantsTls: boolean;
  readonly wasNamed: boolean;
};

const placeOf = ({ host, port }: NatsAddress): string => `${host}:${port}`;

function shuffled<T>(items: readonly T[], random: () => number): T[] {
  return items
    .map((item) => ({ item, at: random() }))
    .sort((one, other) => one.at - other.at)
    .map(({ item }) => item);
}

export class ServerPool {
  private servers: PooledServer[];

  /** In random order, so that not everybody goes to the first. */
  constructor(named: readonly string[], random: () => number = Math.random) {
    const servers = named.map(parseNatsAddress).map((server) => ({
      ...server,
      certificateName: server.host,
      wantsTls: /^tls:/i.test(server.shown),
      wasNamed: true,
    }));
    this.servers = shuffled(servers, random);
  }

  get all(): readonly PooledServer[] {
    return this.servers;
  }

  get size(): number {
    return this.servers.length;
  }

  /** Whoever was asked last is asked again after all others. */
  next(): PooledServer {
    const [server] = this.servers.splice(0, 1) as [PooledServer];
    this.servers.push(server);
    return server;
  }

  /** `told`: where the other servers of its cluster are, as `teller` says. They are entered with the same user. */
  learn(teller: PooledServer, told: readonly string[]): void {
    const { user, password, token, wantsTls } = teller;
    const access = { ...(user === undefined ? {} : { user, password }), ...(token === undefined ? {} : { token }) };
    const news = new Map(
      told.map(parseNatsAddress).map((server): [string, PooledServer] => {
        // An IP address is seldom in a certificate; the name by which the cluster was found is.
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
