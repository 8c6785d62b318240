/**
 * The benchmark client of JetStream KV, and of an ordered bucket of Ringraft. A put is an acknowledged message. A get is
 * either a direct get, which any replica of JetStream serves from its local state, or a request to the stream's leader.
 */
import { pause, RingraftError, systemClock } from '../../../../src/base/index.js';
import type { Bus } from '../../../../src/protocol/transport/index.js';
import { forEachChunk } from '../../../../src/tools/load-generator/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import { BrokerRequester } from '../shared/broker-requester.js';
import { serverName } from '../shared/mesh-configs.js';
import { type BenchmarkWorkload, type Dataset, kindsOf, type ReadLevel } from '../workload.js';
import { bucketLeader, createWatch, directGetSubject, getFromLeader, subjectOf } from './bucket.js';

/** `spread` is round robin over all servers. `leader` uses only the server that leads the stream. */
const routes = ['spread', 'leader'] as const;
const leaderTimeoutMs = 10_000;
const pollMs = 100;
const watchConcurrency = 32;
const emptyPayload = Buffer.alloc(0);

/** How the load processes reach a bucket: with the messages of a JetStream client, or with nats.js itself. */
export const describeJetStreamClient = (usesNatsJs: boolean): string =>
  usesNatsJs
    ? 'the key-value client of `nats` 2, unchanged, over a connection to each server'
    : 'NATS messages over a connection to each server, one subscription for all responses';

/** Why a JetStream client cannot run this workload, or undefined if it can. */
export function jetStreamUnsupportedReason(workload: BenchmarkWorkload): string | undefined {
  const kinds = kindsOf(workload);
  if (kinds.some((kind) => kind.startsWith('transact'))) return 'has no transactions';
  return kinds.includes('scan') ? 'has no scans in the order of keys' : undefined;
}

export type JetStreamPeerOptions = {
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
export function rawBucketCalls(bus: Bus): BucketCalls {
  const requester = new BrokerRequester(bus);
  return {
    put: async (key, value) => {
      const { payload } = await requester.request(subjectOf(key), value);
      const { seq, error } = JSON.parse(payload.toString()) as { seq?: number; error?: { description?: string } };
      if (seq === undefined) throw new PeerError('REFUSED', error?.description ?? 'not acknowledged');
    },
    get: async (key, isFromLeader) => {
      if (isFromLeader) return getFromLeader(requester, key);
      const { payload, headers } = await requester.request(directGetSubject(key), emptyPayload);
      return headers?.['Nats-Sequence'] === undefined ? undefined : payload;
    },
    watch: (name, onPut) => createWatch(requester, name, onPut),
    leader: () => bucketLeader(requester),
    close: () => requester.close(),
  };
}

export class JetStreamPeerClient implements PeerClient {
  readonly routes: readonly string[];
  private activeServers: readonly BucketCalls[];
  private nextIndex = 0;
  private watchRounds = 0;

  constructor(
    private readonly servers: readonly BucketCalls[],
    private readonly options: JetStreamPeerOptions,
  ) {
    this.activeServers = servers;
    this.routes = options.hasLeadingServer ? routes : ['spread'];
  }

  async useRoute(route: string): Promise<void> {
    this.activeServers = route === 'leader' ? [await this.findLeader()] : this.servers;
  }

  private async findLeader(): Promise<BucketCalls> {
    const deadlineMs = performance.now() + leaderTimeoutMs;
    for (;;) {
      try {
        const name = await (this.servers[0] as BucketCalls).leader();
        const leaderServer = this.servers.find((_, index) => serverName(index) === name);
        if (leaderServer === undefined)
          throw new RingraftError('NO_LEADER', `${name} leads, which is none of the servers`);
        return leaderServer;
      } catch (error) {
        if (!(error instanceof PeerError) || performance.now() > deadlineMs) throw error;
      }
      await pause(systemClock, pollMs);
    }
  }

  private nextServer(): BucketCalls {
    this.nextIndex = (this.nextIndex + 1) % this.activeServers.length;
    return this.activeServers[this.nextIndex] as BucketCalls;
  }

  put(key: string, value: Buffer): Promise<void> {
    return this.nextServer().put(key, value);
  }

  get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    return this.nextServer().get(key, this.options.readsFromLeader && level === 'linearizable');
  }

  async putMany(keys: readonly string[], value: Buffer): Promise<void> {
    await Promise.all(keys.map((key) => this.put(key, value)));
  }

  async getMany(keys: readonly string[]): Promise<number> {
    const values = await Promise.all(keys.map((key) => this.get(key, 'linearizable')));
    return values.filter((value) => value !== undefined).length;
  }

  increment(): Promise<never> {
    return this.transact();
  }

  transact(): Promise<never> {
    throw new RangeError('JetStream has no transactions');
  }

  scan(): Promise<number> {
    throw new RangeError('JetStream has no scans');
  }

  async watch(_: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>> {
    const closers: (() => Promise<void>)[] = [];
    const watchRound = ++this.watchRounds;
    await forEachChunk({ count: watchers, chunkSize: 1, concurrency: watchConcurrency }, async (watcher) => {
      const server = this.activeServers[watcher % this.activeServers.length] as BucketCalls;
      closers.push(await server.watch(`watch-${watchRound}-${watcher}`, onPut));
    });
    return () =>
      forEachChunk({ count: watchers, chunkSize: 1, concurrency: watchConcurrency }, async (index) =>
        closers[index]?.(),
      );
  }

  async close(): Promise<void> {
    await Promise.all(this.servers.map((server) => server.close()));
  }
}
