/** One real node with a bound on its memory, and the clients that go past its limits. */
import { setImmediate } from 'node:timers/promises';
import { connect, type NatsConnection, headers as natsHeaders } from 'nats';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { allocatorEnv } from '../../../src/tools/local-cluster/processes.js';
import { TestCluster } from '../cluster.js';

export const memoryLimitBytes = 256 * 2 ** 20;
/** Lower than the default, which the limit on the bytes of writes in flight would hide. */
export const maxInflightOperations = 4096;
/** A timeout that only guards against a hang. */
export const hangTimeoutMs = 120_000;

export type RequestFailure = { readonly code: string; readonly message: string; readonly happened: string };
export type PlainResponse = { readonly body: Buffer; readonly error: RequestFailure | undefined };
export type PlainRequestArgs = readonly [
  subject: string,
  body?: string | Buffer | object,
  headers?: Record<string, string>,
];

export class LimitedNode {
  private constructor(
    readonly cluster: TestCluster,
    readonly client: DirectClient,
    readonly nats: NatsConnection,
    readonly pid: number,
  ) {}

  static async start(): Promise<LimitedNode> {
    const cluster = await TestCluster.create({
      nodes: 1,
      shards: 2,
      settings: { limits: { maxInflightOperations } },
      environment: allocatorEnv,
      timeoutMs: hangTimeoutMs,
    });
    try {
      const { pid = 0 } = cluster.startNode('n1', ['--memory', `${memoryLimitBytes / 2 ** 20}MiB`]).child;
      await cluster.untilLed();
      return new LimitedNode(cluster, await cluster.client(), await connect({ servers: cluster.nats.url }), pid);
    } catch (error) {
      await cluster.stop();
      throw error;
    }
  }

  /** A request over plain NATS. An object is sent as JSON. */
  async request(...[subject, body = '', headerFields]: PlainRequestArgs): Promise<PlainResponse> {
    const headers = natsHeaders();
    for (const [name, value] of Object.entries(headerFields ?? {})) headers.set(name, value);
    const payload = typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body);
    const response = await this.nats.request(subject, payload, {
      timeout: hangTimeoutMs,
      ...(headerFields && { headers }),
    });
    const bytes = Buffer.from(response.data.buffer, response.data.byteOffset, response.data.length);
    const isProtobuf = response.headers?.get('Content-Type') === 'application/protobuf';
    // The caller decodes a protobuf response, with its error.
    const isError = !isProtobuf && response.headers?.has('Nats-Service-Error') === true;
    return {
      body: bytes,
      error: isError ? (JSON.parse(bytes.toString()) as { error: RequestFailure }).error : undefined,
    };
  }

  /** Sends the requests while the node is paused, so that they arrive together however fast it is. */
  sendTogether(requests: readonly PlainRequestArgs[]): Promise<Promise<PlainResponse>[]> {
    return this.whilePaused(() => requests.map((request) => this.request(...request)));
  }

  /** Pauses the node while any client sends. The direct client sends at the end of a turn of the event loop. */
  async whilePaused<T>(send: () => Promise<T>[]): Promise<Promise<T>[]> {
    process.kill(this.pid, 'SIGSTOP');
    try {
      const responses = send();
      await setImmediate();
      await this.nats.flush();
      return responses;
    } finally {
      process.kill(this.pid, 'SIGCONT');
    }
  }

  /** The metrics of the node and the cluster, without prefix and labels. Series of one name are added up. */
  async metrics(): Promise<ReadonlyMap<string, number>> {
    const values = new Map<string, number>();
    const text = await this.client.admin.metrics('n1');
    for (const [, name = '', value] of text.matchAll(/^ringraft_(\w+)(?:\{.*\})? (\S+)$/gm))
      values.set(name, (values.get(name) ?? 0) + Number(value));
    return values;
  }

  async stop(): Promise<void> {
    await this.nats.close();
    await this.cluster.stop();
  }
}
