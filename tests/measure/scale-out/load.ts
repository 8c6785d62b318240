/** The load of the scale-out measurement: at every nats-server of a cluster, one client of each kind. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Clock, emptyBytes, messageOf, randomBetween, systemRandom } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { connectNats, connectWire } from '../../../src/protocol/transport/index.js';
import { forEachChunk, KeyChooser, numberedKey } from '../../../src/tools/load-generator/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import { BrokerRequester } from '../../harness/benchmarks/jetstream/broker-requester.js';
import { bucket, operationTimeoutMs } from '../runner/program.js';
import type { ClientKind, Row } from './rows.js';
import type { SizedCluster } from './sized-cluster.js';

export const valueBytes = 256;
const value = Buffer.alloc(valueBytes, 'v');
const tickMs = 1;

type LoadClient = {
  get(key: string): Promise<Uint8Array | undefined>;
  put(key: string): Promise<unknown>;
  close(): Promise<void>;
};

async function connectPlain(url: string): Promise<LoadClient> {
  const bus = await connectWire({ servers: [url], name: 'plain' }, ['client']);
  const requester = new BrokerRequester(bus, operationTimeoutMs);
  const request = async (subject: string, body: Buffer): Promise<Uint8Array> => {
    const { headers, payload } = await requester.request(subject, body);
    const error = headers?.['Nats-Service-Error'];
    if (error !== undefined) throw new Error(error);
    return payload;
  };
  return {
    get: (key) => request(`kv.get.${bucket}.${key}`, emptyBytes),
    put: (key) => request(`kv.put.${bucket}.${key}`, value),
    close: () => requester.close(),
  };
}

/** With an application's login the TypeScript client uses only the public subjects. The direct client sends to leaders. */
async function connectTypeScript(url: string, kind: 'application' | 'direct', clock: Clock): Promise<LoadClient> {
  const bus = await connectNats({ servers: [url], name: kind }, ['client']);
  const options = { timeoutMs: operationTimeoutMs, ownsBus: true, clock };
  const client =
    kind === 'direct'
      ? await connectClient(bus, { ...options, cluster: 'test' })
      : connectRequests(bus, { ...options, prefix: 'kv' });
  return {
    get: async (key) => (await client.get(bucket, key))?.value,
    put: (key) => client.put(bucket, key, value),
    close: () => client.close(),
  };
}

export type LoadOptions = { readonly keys: number; readonly rate: number; readonly 'in-flight': number };

export class ClusterLoad {
  /** The operations that have ended. */
  count = 0;
  private readonly uniformKeys: KeyChooser;
  private readonly zipfianKeys: KeyChooser;

  private constructor(
    private readonly clients: Readonly<Record<ClientKind, readonly LoadClient[]>>,
    private readonly clock: Clock,
    private readonly options: LoadOptions,
    private readonly violations: ViolationLog,
  ) {
    this.uniformKeys = new KeyChooser(options.keys, 'uniform', systemRandom);
    this.zipfianKeys = new KeyChooser(options.keys, 'zipfian', systemRandom);
  }

  /** Connects, and writes every key. */
  static async start(
    { servers, clock }: SizedCluster,
    rows: readonly Row[],
    options: LoadOptions,
    violations: ViolationLog,
  ): Promise<ClusterLoad> {
    const urls = servers.map(({ url }) => url);
    const plain = await Promise.all(urls.map(connectPlain));
    const connectIfUsed = (kind: 'application' | 'direct'): Promise<LoadClient[]> =>
      Promise.all(
        rows.some(({ client }) => client === kind) ? urls.map((url) => connectTypeScript(url, kind, clock)) : [],
      );
    const clients = { plain, application: await connectIfUsed('application'), direct: await connectIfUsed('direct') };
    const load = new ClusterLoad(clients, clock, options, violations);
    await forEachChunk({ count: options.keys, chunkSize: 1, concurrency: 256 }, (record) =>
      load.request(plain[record % plain.length] as LoadClient, true, record),
    );
    return load;
  }

  /** Resolves once `isRunning` is false and all operations have ended. */
  run(row: Row, isRunning: () => boolean): Promise<unknown> {
    return row.load === 'rate' ? this.runAtRate(row, isRunning) : this.runInFlight(row, isRunning);
  }

  async close(): Promise<void> {
    await Promise.all(Object.values(this.clients).flatMap((clients) => clients.map((client) => client.close())));
  }

  /** Starts operations at random servers, whether or not earlier ones have ended. */
  private async runAtRate(row: Row, isRunning: () => boolean): Promise<unknown> {
    const clients = this.clients[row.client];
    const started: Promise<void>[] = [];
    const startedMs = this.clock.nowMs();
    while (isRunning()) {
      while (started.length < (this.options.rate * (this.clock.nowMs() - startedMs)) / 1000)
        started.push(this.next(row, clients[randomBetween(systemRandom, 0, clients.length - 1)] as LoadClient));
      await sleep(tickMs);
    }
    return Promise.all(started);
  }

  private runInFlight(row: Row, isRunning: () => boolean): Promise<unknown> {
    const callRepeatedly = async (client: LoadClient): Promise<void> => {
      while (isRunning()) await this.next(row, client);
    };
    const length = this.options['in-flight'];
    return Promise.all(
      this.clients[row.client].flatMap((client) => Array.from({ length }, () => callRepeatedly(client))),
    );
  }

  private next({ workload }: Row, client: LoadClient): Promise<void> {
    return workload === 'mix'
      ? this.request(client, Math.random() < 0.5, this.zipfianKeys.next())
      : this.request(client, workload === 'put', this.uniformKeys.next());
  }

  private async request(client: LoadClient, isPut: boolean, record: number): Promise<void> {
    const key = numberedKey('data', record);
    try {
      if (isPut) await client.put(key);
      else if (!value.equals((await client.get(key)) ?? emptyBytes)) this.violations.add(`${key} has another value`);
    } catch (error) {
      this.violations.add(`${isPut ? 'put' : 'get'} ${key}: ${messageOf(error)}`);
    }
    this.count++;
  }
}
