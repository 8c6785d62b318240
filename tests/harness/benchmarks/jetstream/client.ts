/**
 * The benchmark client of JetStream KV, and of an ordered bucket of Ringraft. A put is an acknowledged message. A get is
 * either a direct get, which any replica of JetStream serves from its local state, or a request to the stream's leader.
 */
import { pause, RingraftError, systemClock } from '../../../../src/base/index.js';
import type { Bus } from '../../../../src/protocol/transport/index.js';
import { inPieces } from '../../../../src/tools/load-generator/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import { type Dataset, kindsOf, type ReadLevel, type Workload } from '../workload.js';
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

/** How the load processes reach a bucket: with the messages of a JetStream client, or with nats.js itself. */
export const jetStreamClientWords = (usesNatsJs: boolean): string =>
  usesNatsJs
    ? 'the key-value client of `nats` 2, unchanged, over a connection to each server'
    : 'NATS messages over a connection to each server, one subscription for all responses';

/** Why a JetStream client cannot run this workload, or undefined if it can. */
export function lackOfJetStream(workload: Workload): string | undefined {
  const kinds = kindsOf(workload);
  if (kinds.some((kind) => kind.startsWith('transact'))) return 'has no transactions';
  return kinds.includes('scan') ? 'has no scans in the order of keys' : undefined;
}

export type JetStreamOptions = {
  /** If true, linearizable reads go to the stream's leader. Otherwise all reads are direct gets. */
  readonly readsFromLeader: boolean;
  /** Whether one of the nats-servers leads the bucket. In Ringraft a node does. */
  readonly hasLeadingServer: boolean;
};

/** The calls of the bucket over a connection to one server. */
export type BucketCalls = {
  put(key: string, value: Buffer): Promise<void>;
  get(key: string, isFromLeader: boolean): Promise<Uint8Array | undefined>;
  /** Resolves with a function that ends the watch. `name` is unique. */
  watch(name: string, onPut: (key: string) => void): Promise<() => Promise<void>>;
  /** The name of the server that leads the stream. */
  leader(): Promise<string>;
  close(): Promise<void>;
};

/** Sends the messages of a JetStream client, for a fraction of its CPU time. */
export function messagesOn(bus: Bus): BucketCalls {
  const requests = new BrokerRequests(bus);
  return {
    put: async (key, value) => {
      const { payload } = await requests.request(subjectOf(key), value);
      const { seq, error } = JSON.parse(payload.toString()) as { seq?: number; error?: { description?: string } };
      if (seq === undefined) throw new PeerError('REFUSED', error?.description ?? 'not acknowledged');
    },
    get: async (key, isFromLeader) => {
      if (isFromLeader) return getFromLeader(requests, key);
      const { payload, headers } = await requests.request(directGetSubject(key), nothing);
      return headers?.['Nats-Sequence'] === undefined ? undefined : payload;
    },
    watch: (name, onPut) => createWatch(requests, name, onPut),
    leader: () => bucketLeader(requests),
    close: () => requests.close(),
  };
}

export class JetStreamClient implements PeerClient {
  readonly routes: readonly string[];
  private used: readonly BucketCalls[];
  private turn = 0;
  private watches = 0;

  constructor(
    private readonly servers: readonly BucketCalls[],
    private readonly options: JetStreamOptions,
  ) {
    this.used = servers;
    this.routes = options.hasLeadingServer ? routes : ['spread'];
  }

  async takeRoute(route: string): Promise<void> {
    this.used = route === 'leader' ? [await this.leader()] : this.servers;
  }

  private async leader(): Promise<BucketCalls> {
    const deadlineMs = performance.now() + leaderTimeoutMs;
    for (;;) {
      try {
        const name = await (this.servers[0] as BucketCalls).leader();
        const found = this.servers.find((_, at) => serverName(at) === name);
        if (found === undefined) throw new RingraftError('NO_LEADER', `${name} leads, which is none of the servers`);
        return found;
      } catch (error) {
        if (!(error instanceof PeerError) || performance.now() > deadlineMs) throw error;
      }
      await pause(systemClock, pollMs);
    }
  }

  private next(): BucketCalls {
    this.turn = (this.turn + 1) % this.used.length;
    return this.used[this.turn] as BucketCalls;
  }

  put(key: string, value: Buffer): Promise<void> {
    return this.next().put(key, value);
  }

  get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    return this.next().get(key, this.options.readsFromLeader && level === 'linearizable');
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
      const server = this.used[watcher % this.used.length] as BucketCalls;
      ends.push(await server.watch(`watch-${run}-${watcher}`, onPut));
    });
    return () => inPieces({ count: watchers, perPiece: 1, atOnce: watchesAtOnce }, async (at) => ends[at]?.());
  }

  async close(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.close()));
  }
}
