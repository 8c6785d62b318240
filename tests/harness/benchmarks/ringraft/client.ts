/** The benchmark client of Ringraft. It uses the TypeScript client as an application would. */
import { prefixEnd } from '../../../../src/base/index.js';
import type * as connectionModule from '../../../../src/client/connection/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type * as sdkModule from '../../../../src/client/sdk/index.js';
import type { Settled } from '../../../../src/protocol/calls/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import type { Dataset, ReadLevel } from '../workload.js';

/** The names of the benchmark's cluster and bucket, shared by the peer and its client. */
export const clusterName = 'compare';
export const bucketName = 'compare';

const timeoutMs = 30_000;
/** The client sends requests directly to each shard's leader. */
const routes = ['leaders'] as const;

export async function connectRingraft(
  servers: readonly string[],
  { connect, connectForChanges }: typeof connectionModule,
  sdk: typeof sdkModule,
): Promise<PeerClient> {
  const request = { config: undefined, servers, cluster: clusterName, timeoutMs };
  const connectStore = () => sdk.connect({ servers: [...servers], cluster: clusterName, timeout: timeoutMs });
  return new RingraftPeerClient(await connect(request), () => connectForChanges(request), connectStore);
}

export function incrementIn(store: sdkModule.Store, key: string): Promise<void> {
  const bucket = store.bucket(bucketName);
  return store.transact(async (transaction) => {
    const value = Number(Buffer.from((await transaction.get(bucket, key)) ?? []).toString());
    transaction.put(bucket, key, Buffer.from(String(value + 1)));
  });
}

class RingraftPeerClient implements PeerClient {
  readonly routes = routes;
  /** Only a store has `transact` with a function. It is connected when that is first needed. */
  private store: Promise<sdkModule.Store> | undefined;

  constructor(
    private readonly client: DirectClient,
    private readonly connectWatchers: () => Promise<connectionModule.ChangesConnection>,
    private readonly connectStore: () => Promise<sdkModule.Store>,
  ) {}

  async useRoute(): Promise<void> {}

  async put(key: string, value: Buffer): Promise<void> {
    await this.client.put(bucketName, key, value);
  }

  async get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    const result = await this.client.get(bucketName, key, { consistency: level === 'stale' ? 'one' : 'linearizable' });
    return result?.value;
  }

  async putMany(keys: readonly string[], value: Buffer): Promise<void> {
    unwrapResults(
      await this.client.putMany(
        bucketName,
        keys.map((key) => [key, value] as const),
      ),
    );
  }

  async getMany(keys: readonly string[]): Promise<number> {
    return unwrapResults(await this.client.getMany(bucketName, keys)).filter((result) => result !== undefined).length;
  }

  async transact(requiredKeys: readonly string[], keys: readonly string[], value: Buffer): Promise<void> {
    const { succeeded } = await this.client.transact(bucketName, {
      if: requiredKeys.map((key) => ({ key, revision: 0, is: '!=' })),
      do: keys.map((key) => ({ op: 'put', key, value })),
    });
    if (!succeeded) throw new PeerError('LOST', 'a key of a transaction is not there');
  }

  async increment(key: string): Promise<void> {
    this.store ??= this.connectStore();
    await incrementIn(await this.store, key);
  }

  async scan({ prefix }: Dataset, from: string, limit: number): Promise<number> {
    const lt = prefixEnd(Buffer.from(`${prefix}/`));
    const bounds = { gte: Buffer.from(from), ...(lt === undefined ? {} : { lt }) };
    let itemCount = 0;
    for await (const _ of this.client.scan(bucketName, { ...bounds, limit })) itemCount++;
    return itemCount;
  }

  async watch({ prefix }: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>> {
    const connection = await this.connectWatchers();
    const watchTarget = { bucket: bucketName, prefix: Buffer.from(`${prefix}/`), isExact: false };
    const initialReader = connection.openReader(watchTarget, undefined);
    while (!(await initialReader.next()).isCaughtUp);
    let isClosed = false;
    const listen = async (): Promise<void> => {
      const changes = connection.openReader(watchTarget, initialReader.since);
      while (!isClosed) for (const { key } of (await changes.next()).changes) onPut(key.toString());
    };
    const listeners = Array.from({ length: watchers }, () =>
      listen().catch((error: unknown) => {
        if (!isClosed) throw error;
      }),
    );
    return async () => {
      isClosed = true;
      await connection.close();
      await Promise.all(listeners);
    };
  }

  async close(): Promise<void> {
    await (await this.store)?.close();
    await this.client.close();
  }
}

const unwrapResults = <T>(settled: readonly Settled<T>[]): readonly T[] =>
  settled.map((outcome) => {
    if (!outcome.ok) throw outcome.error;
    return outcome.result;
  });
