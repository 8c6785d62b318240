/**
 * The benchmark client of JetStream KV. Like the official clients, it uses plain NATS messages. A put is an
 * acknowledged message. A get is either a direct get, which any replica serves from its local state, or a request to
 * the stream's leader.
 */
import { pause, RingraftError, systemClock } from '../../../base/index.js';
import type { Bus, BusMessage } from '../../../protocol/transport/index.js';
import { inPieces } from '../../../tools/load-generator/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import type { Dataset, ReadLevel } from '../workload.js';
import { BrokerRequests } from './broker-request.js';
import { bucketLeader, createWatch, directGetSubject, getFromLeader, subjectOf } from './bucket.js';

/** `spread` is round robin over all servers. `leader` uses only the server that leads the stream. */
const routes = ['spread', 'leader'] as const;
const leaderTimeoutMs = 10_000;
const pollMs = 100;
const watchesAtOnce = 32;
const nothing = Buffer.alloc(0);

export type ConnectBus = (url: string) => Promise<Bus>;

/** Servers are named nats-1, nats-2... in the order of their URLs. */
export const serverName = (at: number): string => `nats-${at + 1}`;

export type JetStreamOptions = {
  /** If true, linearizable reads go to the stream's leader. Otherwise all reads are direct gets. */
  readonly readsFromLeader: boolean;
};

export async function connectJetStream(
  urls: readonly string[],
  connectBus: ConnectBus,
  options: JetStreamOptions,
): Promise<PeerClient> {
  const buses = await Promise.all(urls.map(connectBus));
  return new JetStreamClient(
    buses.map((bus) => new BrokerRequests(bus)),
    options,
  );
}

class JetStreamClient implements PeerClient {
  readonly routes = routes;
  private used: readonly BrokerRequests[];
  private turn = 0;
  private watches = 0;

  constructor(
    private readonly servers: readonly BrokerRequests[],
    private readonly options: JetStreamOptions,
  ) {
    this.used = servers;
  }

  async takeRoute(route: string): Promise<void> {
    this.used = route === 'leader' ? [await this.leader()] : this.servers;
  }

  private async leader(): Promise<BrokerRequests> {
    const deadlineMs = performance.now() + leaderTimeoutMs;
    for (;;) {
      try {
        const name = await bucketLeader(this.servers[0] as BrokerRequests);
        const found = this.servers.find((_, at) => serverName(at) === name);
        if (found === undefined) throw new RingraftError('NO_LEADER', `${name} leads, which is none of the servers`);
        return found;
      } catch (error) {
        if (!(error instanceof PeerError) || performance.now() > deadlineMs) throw error;
      }
      await pause(systemClock, pollMs);
    }
  }

  private next(): BrokerRequests {
    this.turn = (this.turn + 1) % this.used.length;
    return this.used[this.turn] as BrokerRequests;
  }

  private request(subject: string, payload: Buffer): Promise<BusMessage> {
    return this.next().request(subject, payload);
  }

  async put(key: string, value: Buffer): Promise<void> {
    const { payload } = await this.request(subjectOf(key), value);
    const { seq, error } = JSON.parse(payload.toString()) as { seq?: number; error?: { description?: string } };
    if (seq === undefined) throw new PeerError('REFUSED', error?.description ?? 'not acknowledged');
  }

  async get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    if (this.options.readsFromLeader && level === 'linearizable') return getFromLeader(this.next(), key);
    const { payload, headers } = await this.request(directGetSubject(key), nothing);
    return headers?.['Nats-Sequence'] === undefined ? undefined : payload;
  }

  async putMany(keys: readonly string[], value: Buffer): Promise<void> {
    await Promise.all(keys.map((key) => this.put(key, value)));
  }

  async getMany(keys: readonly string[]): Promise<number> {
    const found = await Promise.all(keys.map((key) => this.get(key, 'linearizable')));
    return found.filter((value) => value !== undefined).length;
  }

  transact(): Promise<never> {
    throw new RangeError('JetStream has no transactions');
  }

  scan(): Promise<number> {
    throw new RangeError('JetStream has no scans');
  }

  async watch(_: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>> {
    const ends: (() => Promise<void>)[] = [];
    const run = ++this.watches;
    await inPieces({ count: watchers, perPiece: 1, atOnce: watchesAtOnce }, async (watcher) => {
      const server = this.used[watcher % this.used.length] as BrokerRequests;
      ends.push(await createWatch(server, `watch-${run}-${watcher}`, onPut));
    });
    return () => inPieces({ count: watchers, perPiece: 1, atOnce: watchesAtOnce }, async (at) => ends[at]?.());
  }

  async close(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.close()));
  }
}
