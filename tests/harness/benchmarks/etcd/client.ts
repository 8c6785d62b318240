/** The benchmark client of etcd. Like etcd's Go client, it uses gRPC with one connection per member. */
import { RingraftError } from '../../../../src/base/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import type { Dataset, ReadLevel } from '../workload.js';
import { GrpcConnection, type GrpcStream } from './grpc-connection.js';
import {
  type Counter,
  decodeCounter,
  decodeFailedSwap,
  decodeFoundRanges,
  decodeIsLeader,
  decodeRange,
  decodeSucceeded,
  decodeWatch,
  encodePut,
  encodePuts,
  encodeRange,
  encodeRanges,
  encodeSwap,
  encodeWatch,
  grpcMethods,
} from './messages.js';

/**
 * `spread` is round robin, as in etcd's Go client. `findLeader` sends everything to the leader, which saves a forwarding
 * hop.
 */
const routes = ['spread', 'leader'] as const;

export async function connectEtcd(servers: readonly string[], authorityPem?: string): Promise<PeerClient> {
  return new EtcdClient(await Promise.all(servers.map((server) => GrpcConnection.connect(server, authorityPem))));
}

class EtcdClient implements PeerClient {
  readonly routes = routes;
  private activeConnections: readonly GrpcConnection[];
  private nextIndex = 0;

  constructor(private readonly connections: readonly GrpcConnection[]) {
    this.activeConnections = connections;
  }

  async useRoute(route: string): Promise<void> {
    this.activeConnections = route === 'leader' ? [await this.findLeader()] : this.connections;
  }

  private async findLeader(): Promise<GrpcConnection> {
    for (const connection of this.connections) {
      if (decodeIsLeader(await connection.call(grpcMethods.status, new Uint8Array(0)))) return connection;
    }
    throw new RingraftError('NO_LEADER', 'no member of etcd says that it leads');
  }

  private call(method: string, message: Uint8Array): Promise<Buffer> {
    this.nextIndex = (this.nextIndex + 1) % this.activeConnections.length;
    return (this.activeConnections[this.nextIndex] as GrpcConnection).call(method, message);
  }

  async put(key: string, value: Buffer): Promise<void> {
    await this.call(grpcMethods.put, encodePut(key, value));
  }

  async get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    const [value] = decodeRange(
      await this.call(grpcMethods.range, encodeRange({ key, serializable: level === 'stale' })),
    );
    return value;
  }

  async putMany(keys: readonly string[], value: Buffer): Promise<void> {
    await this.call(grpcMethods.txn, encodePuts(keys, value));
  }

  async getMany(keys: readonly string[]): Promise<number> {
    return decodeFoundRanges(await this.call(grpcMethods.txn, encodeRanges(keys)));
  }

  async transact(requiredKeys: readonly string[], keys: readonly string[], value: Buffer): Promise<void> {
    const response = await this.call(grpcMethods.txn, encodePuts(keys, value, requiredKeys));
    if (!decodeSucceeded(response)) throw new PeerError('LOST', 'a key of a transaction is not there');
  }

  /** A compare-and-swap loop. As in etcd's recipes, a failed swap returns the read for the next one. */
  async increment(key: string): Promise<void> {
    let counter: Counter | undefined = decodeCounter(await this.call(grpcMethods.range, encodeRange({ key })));
    while (counter !== undefined) {
      const swap = encodeSwap(key, counter.modRevision, Buffer.from(String(counter.value + 1)));
      counter = decodeFailedSwap(await this.call(grpcMethods.txn, swap));
    }
  }

  async scan({ prefix }: Dataset, from: string, limit: number): Promise<number> {
    // `0` is the character after `/`, so the range ends with the dataset.
    return decodeRange(await this.call(grpcMethods.range, encodeRange({ key: from, end: `${prefix}0`, limit }))).length;
  }

  /** As in etcd's Go client, all watches of a connection share one stream. */
  async watch({ prefix }: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>> {
    let createdCount = 0;
    const streams: GrpcStream[] = [];
    await new Promise<void>((resolve, reject) => {
      const onMessage = (message: Buffer): void => {
        const { isCreated, isCanceled, keys } = decodeWatch(message);
        if (isCanceled) reject(new PeerError('REFUSED', 'etcd ended a watch'));
        if (isCreated && ++createdCount === watchers) resolve();
        for (const key of keys) onPut(key);
      };
      for (const connection of this.activeConnections)
        streams.push(connection.stream(grpcMethods.watch, onMessage, reject));
      for (let watcher = 0; watcher < watchers; watcher++) {
        streams[watcher % streams.length]?.send(encodeWatch(`${prefix}/`, `${prefix}0`));
      }
    });
    return async () => {
      for (const stream of streams) stream.close();
    };
  }

  async close(): Promise<void> {
    for (const connection of this.connections) connection.close();
  }
}
