/** The benchmark client of Ringraft. It uses the TypeScript client as an application would. */
import { prefixEnd } from '../../../../src/base/index.js';
import type { ChangesConnection, connect, connectForChanges } from '../../../../src/client/connection/index.js';
import type { RingraftClient, Settled } from '../../../../src/client/core/index.js';
import { type PeerClient, PeerError } from '../peer.js';
import type { Dataset, ReadLevel } from '../workload.js';
import { bucketName, clusterName } from './deployment.js';

const timeoutMs = 30_000;
/** The client sends requests directly to each shard's leader. */
const routes = ['leaders'] as const;

export async function connectRingraft(
  servers: readonly string[],
  connectClient: typeof connect,
  connectWatchers: typeof connectForChanges,
): Promise<PeerClient> {
  const request = { config: undefined, servers, cluster: clusterName, timeoutMs };
  return new RingraftPeerClient(await connectClient(request), () => connectWatchers(request));
}

class RingraftPeerClient implements PeerClient {
  readonly routes = routes;

  constructor(
    private readonly client: RingraftClient,
    private readonly connectWatchers: () => Promise<ChangesConnection>,
  ) {}

  async takeRoute(): Promise<void> {}

  async put(key: string, value: Buffer): Promise<void> {
    await this.client.put(bucketName, key, value);
  }

  async get(key: string, level: ReadLevel): Promise<Uint8Array | undefined> {
    const found = await this.client.get(bucketName, key, { consistency: level === 'stale' ? 'one' : 'linearizable' });
    return found?.value;
  }

  async putMany(keys: readonly string[], value: Buffer): Promise<void> {
    succeeded(
      await this.client.putMany(
        bucketName,
        keys.map((key) => [key, value] as const),
      ),
    );
  }

  async getMany(keys: readonly string[]): Promise<number> {
    return succeeded(await this.client.getMany(bucketName, keys)).filter((found) => found !== undefined).length;
  }

  async transact(present: readonly string[], keys: readonly string[], value: Buffer): Promise<void> {
    const { succeeded } = await this.client.transact(bucketName, {
      if: present.map((key) => ({ key, revision: 0, is: '!=' })),
      do: keys.map((key) => ({ op: 'put', key, value })),
    });
    if (!succeeded) throw new PeerError('LOST', 'a key of a transaction is not there');
  }

  async scan({ prefix }: Dataset, from: string, limit: number): Promise<number> {
    const lt = prefixEnd(Buffer.from(`${prefix}/`));
    const bounds = { gte: Buffer.from(from), ...(lt === undefined ? {} : { lt }) };
    let items = 0;
    for await (const _ of this.client.scan(bucketName, { ...bounds, limit })) items++;
    return items;
  }

  async watch({ prefix }: Dataset, watchers: number, onPut: (key: string) => void): Promise<() => Promise<void>> {
    const connection = await this.connectWatchers();
    const watched = { bucket: bucketName, prefix: Buffer.from(`${prefix}/`), isExact: false };
    const first = connection.read(watched, undefined);
    while (!(await first.next()).isCaughtUp);
    let isOver = false;
    const listen = async (): Promise<void> => {
      const changes = connection.read(watched, first.since);
      while (!isOver) for (const { key } of (await changes.next()).changes) onPut(key.toString());
    };
    const all = Array.from({ length: watchers }, () =>
      listen().catch((error: unknown) => {
        if (!isOver) throw error;
      }),
    );
    return async () => {
      isOver = true;
      await connection.close();
      await Promise.all(all);
    };
  }

  close(): Promise<void> {
    return this.client.close();
  }
}

const succeeded = <T>(settled: readonly Settled<T>[]): readonly T[] =>
  settled.map((one) => {
    if (!one.ok) throw one.error;
    return one.result;
  });
