/**
 * An open loop of writes at each door of each nats-server, and a JetStream watcher at each server. These clients stay at
 * their servers, and two more know all servers. Only the TypeScript clients retry, as they do for any program.
 */
import { jetstream } from '@nats-io/jetstream';
import { Kvm, KvWatchInclude } from '@nats-io/kv';
import { connect, type NatsConnection } from '@nats-io/transport-node';
import { messageOf } from '../../../../src/base/index.js';
import type { Bus } from '../../../../src/protocol/transport/index.js';
import { BrokerRequester } from '../../benchmarks/shared/broker-requester.js';
import { connectBusOf, connectClientOf } from '../../benchmarks/shared/build-clients.js';
import { bucket } from '../runner/program.js';
import type { TimedWrite } from './pauses.js';
import { errorIn, failureOf, orderedBucket, type RequestKind } from './request-outcomes.js';

const writeDoors = ['plain', 'JetStream', 'TS application', 'TS direct'] as const;
export const doors = [...writeDoors, 'watcher'] as const;
/** The TypeScript clients that were given all servers. */
export const listedDoors = ['listed application', 'listed direct'] as const;
export type Door = (typeof doors | typeof listedDoors)[number];

/** The default of the TypeScript client and of JetStream clients. */
export const writeTimeoutMs = 5000;

const value = Buffer.from('value');
const timing = { timeoutMs: writeTimeoutMs };

type DoorWrite = TimedWrite & { readonly door: Door; readonly server: string; readonly key: string };

class Watcher {
  /** The time of delivery, by key. */
  readonly deliveredMs = new Map<string, number>();
  /** Why the watch has ended, if it has. */
  error: string | undefined;
  stop = (): void => {};

  static async start(connection: NatsConnection): Promise<Watcher> {
    const watcher = new Watcher();
    const kv = await new Kvm(jetstream(connection)).open(orderedBucket);
    const entries = await kv.watch({ include: KvWatchInclude.UpdatesOnly });
    watcher.stop = () => entries.stop();
    void watcher.follow(entries);
    return watcher;
  }

  private async follow(entries: AsyncIterable<{ readonly key: string }>): Promise<void> {
    try {
      for await (const { key } of entries) this.deliveredMs.set(key, performance.now());
      this.error = 'ENDED';
    } catch (error) {
      this.error = `ENDED (${messageOf(error)})`;
    }
  }
}

/** The TypeScript clients are those of the build in `root`. A write resolves with its error code, if it has one. */
async function connectDoors(root: string, url: string) {
  const requester = new BrokerRequester(await connectBusOf(root, [url]), writeTimeoutMs);
  const application = await connectClientOf(root, 'application', await connectBusOf(root, [url]), timing);
  const direct = await connectClientOf(root, 'direct', await connectBusOf(root, [url]), timing);
  const watchConnection = await connect({ servers: url, maxReconnectAttempts: -1, reconnectTimeWait: 200 });
  const request = (kind: RequestKind, subject: string) =>
    requester.request(subject, value).then((response) => errorIn(kind, response), failureOf);
  return {
    watchConnection,
    write: {
      plain: (key: string) => request('plain put', `kv.put.${bucket}.${key}`),
      JetStream: (key: string) => request('JetStream put', `$KV.${orderedBucket}.${key}`),
      'TS application': (key: string) => application.put(bucket, key, value).then(() => undefined),
      'TS direct': (key: string) => direct.put(bucket, key, value).then(() => undefined),
    },
    async close(): Promise<void> {
      await Promise.all([requester, application, direct, watchConnection].map((client) => client.close()));
    },
  };
}
type DoorClients = Awaited<ReturnType<typeof connectDoors>>;

/** A client chooses its first server by chance, so it connects until it is at `homeUrl`. */
async function connectListed(root: string, urls: readonly string[], homeUrl: string) {
  const homeBus = await connectBusOf(root, [homeUrl]);
  const newBus = async (): Promise<Bus> => {
    const bus = await connectBusOf(root, urls);
    return bus.serverOf?.('client') === homeBus.serverOf?.('client') ? bus : bus.close().then(newBus);
  };
  const application = await connectClientOf(root, 'application', await newBus(), timing);
  const direct = await connectClientOf(root, 'direct', await newBus(), timing);
  await Promise.all([homeBus.close(), application.put(bucket, 'first', value), direct.put(bucket, 'first', value)]);
  return [application, direct];
}

export class DoorLoad {
  /** In the order of `listedDoors`. */
  private listed: { readonly home: string; readonly clients: Awaited<ReturnType<typeof connectListed>> } | undefined;
  private readonly clients = new Map<string, DoorClients>();
  private readonly watchers = new Map<string, Watcher>();
  private timer: NodeJS.Timeout | undefined;
  private writes: DoorWrite[] = [];
  private round = 0;
  private writeCount = 0;

  /** `tags` has a key prefix for each shard. */
  constructor(
    private readonly tags: readonly string[],
    private readonly intervalMs: number,
  ) {}

  /** Does nothing if the load is running. */
  async start(): Promise<void> {
    if (this.timer !== undefined) return;
    for (const server of this.clients.keys()) await this.startWatcher(server);
    this.timer = setInterval(() => this.sendRound(), this.intervalMs);
  }

  async addServer(server: string, url: string, buildRoot: string): Promise<void> {
    this.clients.set(server, await connectDoors(buildRoot, url));
  }

  /** Replaces the clients that know all servers by new ones at `home`. */
  async placeListedClients(home: string, ...args: Parameters<typeof connectListed>): Promise<void> {
    const previousClients = this.listed?.clients ?? [];
    this.listed = { home, clients: await connectListed(...args) };
    await Promise.all(previousClients.map((client) => client.close()));
  }

  /** Starts the server's watcher, or replaces it. */
  async startWatcher(server: string): Promise<void> {
    this.watchers.get(server)?.stop();
    this.watchers.set(server, await Watcher.start((this.clients.get(server) as DoorClients).watchConnection));
  }

  private sendRound(): void {
    const nextShard = this.round++ % this.tags.length;
    for (const [server, clients] of this.clients) {
      for (const door of writeDoors) {
        const [shard, prefix] = door === 'JetStream' ? [0, 'k'] : [nextShard, this.tags[nextShard]];
        this.send(door, server, shard, prefix, clients.write[door]);
      }
    }
    const { home = '', clients = [] } = this.listed ?? {};
    for (const [index, client] of clients.entries()) {
      const put = (key: string) => client.put(bucket, key, value).then(() => undefined);
      this.send(listedDoors[index] as Door, home, nextShard, this.tags[nextShard], put);
    }
  }

  private send(
    door: Door,
    server: string,
    shard: number,
    prefix: string | undefined,
    put: (key: string) => Promise<string | undefined>,
  ): void {
    const key = `${prefix}${this.writeCount++}`;
    const write: DoorWrite = { door, server, key, shard, sentMs: performance.now(), acknowledgedMs: Infinity };
    this.writes.push(write);
    void put(key)
      .catch((error: { code?: string }) => error.code ?? messageOf(error))
      .then((error) => Object.assign(write, error === undefined ? { acknowledgedMs: performance.now() } : { error }));
  }

  /** A watcher's writes are the acknowledged JetStream writes of all servers, and it acknowledges them by delivery. */
  writesAt(door: Door, server: string): readonly TimedWrite[] {
    if (door !== 'watcher') return this.writes.filter((write) => write.door === door && write.server === server);
    const watcher = this.watchers.get(server);
    const writes = this.writes.filter((write) => write.door === 'JetStream' && write.acknowledgedMs < Infinity);
    const reachedMs = writes.findLast(({ key }) => watcher?.deliveredMs.has(key))?.sentMs ?? 0;
    return writes.map(({ key, shard, sentMs, acknowledgedMs }) => ({
      shard,
      sentMs,
      acknowledgedMs: watcher?.deliveredMs.get(key) ?? Infinity,
      error: acknowledgedMs < reachedMs ? 'SKIPPED' : watcher?.error,
    }));
  }

  forgetWrites(): void {
    this.writes = [];
    for (const { deliveredMs } of this.watchers.values()) deliveredMs.clear();
  }

  async stop(): Promise<void> {
    clearInterval(this.timer);
    for (const watcher of this.watchers.values()) watcher.stop();
    await Promise.all([...this.clients.values(), ...(this.listed?.clients ?? [])].map((clients) => clients.close()));
  }
}
