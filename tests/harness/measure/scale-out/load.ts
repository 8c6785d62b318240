/** The load of the scale-out measurement: at every nats-server of a cluster, clients of each kind. */
import { setImmediate } from 'node:timers/promises';
import { emptyBytes, messageOf, systemRandom } from '../../../../src/base/index.js';
import { connectWire } from '../../../../src/protocol/transport/index.js';
import { forEachChunk, KeyChooser, numberedKey } from '../../../../src/tools/load-generator/index.js';
import { connectPlain } from '../../benchmarks/ringraft/plain-client.js';
import { connectBusOf, connectClientOf } from '../../benchmarks/shared/build-clients.js';
import type { ViolationLog } from '../../crash/violations.js';
import { bucket, operationTimeoutMs } from '../runner/program.js';
import type { ClientKind, Row } from './rows.js';
import type { SizedCluster } from './sized-cluster.js';

export const valueBytes = 256;
const value = Buffer.alloc(valueBytes, 'v');

type LoadClient = {
  get(key: string, level: 'linearizable'): Promise<Uint8Array | undefined>;
  put(key: string, value: Buffer): Promise<unknown>;
  close(): Promise<void>;
};

const connectBus = (url: string) => connectWire({ servers: [url], name: 'plain' }, ['client']);

async function connectTypeScript(
  { buildRoot, clock }: SizedCluster,
  url: string,
  kind: 'application' | 'direct',
): Promise<LoadClient> {
  const bus = await connectBusOf(buildRoot, [url]);
  const client = await connectClientOf(buildRoot, kind, bus, { timeoutMs: operationTimeoutMs, clock });
  return {
    get: async (key) => (await client.get(bucket, key))?.value,
    put: (key) => client.put(bucket, key, value),
    close: () => client.close(),
  };
}

export type LoadOptions = { readonly keys: number; readonly 'in-flight': number; readonly connections: number };

export class ClusterLoad {
  /** The operations that have ended. */
  count = 0;
  private rows: readonly Row[] = [];
  private callers: readonly Promise<void>[] = [];
  private readonly uniformKeys: KeyChooser;
  private readonly zipfianKeys: KeyChooser;

  private constructor(
    private readonly clients: Readonly<Record<ClientKind, readonly LoadClient[]>>,
    private readonly options: LoadOptions,
    private readonly violations: ViolationLog,
  ) {
    this.uniformKeys = new KeyChooser(options.keys, 'uniform', systemRandom);
    this.zipfianKeys = new KeyChooser(options.keys, 'zipfian', systemRandom);
  }

  /** Connects, and writes every key. */
  static async start(
    cluster: SizedCluster,
    rows: readonly Row[],
    options: LoadOptions,
    violations: ViolationLog,
  ): Promise<ClusterLoad> {
    const urls = cluster.servers.flatMap(({ url }) => new Array<string>(options.connections).fill(url));
    const plain = await Promise.all(urls.map((url) => connectPlain([url], connectBus, bucket, operationTimeoutMs)));
    const connectIfUsed = (kind: 'application' | 'direct'): Promise<LoadClient[]> =>
      Promise.all(
        rows.some(({ client }) => client === kind) ? urls.map((url) => connectTypeScript(cluster, url, kind)) : [],
      );
    const clients = { plain, application: await connectIfUsed('application'), direct: await connectIfUsed('direct') };
    const load = new ClusterLoad(clients, options, violations);
    await forEachChunk({ count: options.keys, chunkSize: 1, concurrency: 256 }, (record) =>
      load.request(plain[record % plain.length] as LoadClient, true, record),
    );
    return load;
  }

  /** From now on, the calls in flight are shared among these rows. No call waits for the change. */
  run(rows: readonly Row[]): void {
    this.rows = rows;
    if (this.callers.length > 0) return;
    const length = Math.ceil(this.options['in-flight'] / this.options.connections);
    this.callers = this.clients.plain.flatMap((_, client) =>
      Array.from({ length }, (_, caller) => this.callRepeatedly(client, caller)),
    );
  }

  async close(): Promise<void> {
    this.rows = [];
    await Promise.all(this.callers);
    await Promise.all(Object.values(this.clients).flatMap((clients) => clients.map((client) => client.close())));
  }

  private async callRepeatedly(client: number, caller: number): Promise<void> {
    while (this.rows.length > 0) {
      const row = this.rows[caller % this.rows.length] as Row;
      await this.next(row, this.clients[row.client][client] as LoadClient);
    }
  }

  private next({ workload }: Row, client: LoadClient): Promise<void> {
    return workload === 'mix'
      ? this.request(client, Math.random() < 0.5, this.zipfianKeys.next())
      : this.request(client, workload === 'put', this.uniformKeys.next());
  }

  private async request(client: LoadClient, isPut: boolean, record: number): Promise<void> {
    const key = numberedKey('data', record);
    try {
      if (isPut) await client.put(key, value);
      else if (!value.equals((await client.get(key, 'linearizable')) ?? emptyBytes))
        this.violations.add(`${key} has another value`);
    } catch (error) {
      this.violations.add(`${isPut ? 'put' : 'get'} ${key}: ${messageOf(error)}`);
      // A call that fails at once would otherwise leave the timers no turn.
      await setImmediate();
    }
    this.count++;
  }
}
